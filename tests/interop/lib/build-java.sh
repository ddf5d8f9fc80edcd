#!/usr/bin/env bash
# build-java.sh TOOLS RESULT : builds examples/java/Hello.java with its runtime libraries from Debian. The message code
# is generated from protos/proto. Uses the installed java and javac.
set -euo pipefail

tools=$1 result=$2
if ! command -v javac >/dev/null; then
    echo "javac 17 or newer is required but not installed" >&2
    exit 3
fi
lib/debian.sh "$tools" 'libgrpc-java=1.41.3+ds-1*' 'libprotobuf-java=3.21.12-3*' 'libnetty-java=1:4.1.48-7*' \
    'libnetty-tcnative-java=2.0.28-*' 'libnetty-tcnative-jni=2.0.28-1+b1' 'libapr1=1.7.2-*' \
    'libguava-java=31.1-*' 'libgoogle-gson-java=2.10-*' 'libperfmark-java=0.21.0+ds-*' 'libjctools-java=2.0.2-*' \
    'libopencensus-java=0.24.0+ds-*' 'libgeronimo-annotation-1.3-spec-java=1.3-*' \
    'protobuf-compiler=3.21.12-3*' 'libprotoc32=3.21.12-3*' 'libprotobuf32=3.21.12-3*' \
    'protobuf-compiler-grpc-java-plugin=1.41.3+ds-1*'

mkdir "$tools/messages" "$result/classes" "$result/native"
# Protobuf's well-known types.
common=$("$PYTHON" -c 'import grpc_tools, pathlib; print(pathlib.Path(grpc_tools.__file__).parent / "_proto")')
LD_LIBRARY_PATH=$(echo "$tools"/usr/lib/*-linux-gnu) "$tools/usr/bin/protoc" -I ../../protos/proto -I "$common" \
    --plugin=protoc-gen-grpc-java="$tools/usr/bin/grpc_java_plugin" \
    --java_out="$tools/messages" --grpc-java_out="$tools/messages" \
    common/common.proto msp/identities.proto orderer/ab.proto ordain/idempotent.proto

cp -r "$tools/usr/share/java" "$result/libraries"
javac -nowarn -d "$result/classes" -cp "$result/libraries/*" "$tools"/messages/*/*.java ../../examples/java/Hello.java

# Debian's netty supports HTTP/2 over TLS with OpenSSL only, and looks for the library under this name.
cp "$tools"/usr/lib/*/jni/libnetty-tcnative.so "$result/native/libnetty_tcnative.so"
cp "$tools"/usr/lib/*/libapr-1.so.0 "$result/native"
cat >"$result/hello" <<'END'
#!/bin/sh
here=$(dirname "$0")
LD_LIBRARY_PATH="$here/native" exec java -Djava.library.path="$here/native" -cp "$here/classes:$here/libraries/*" Hello "$@"
END
chmod +x "$result/hello"
