import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.protobuf.ByteString;
import com.google.protobuf.Timestamp;
import common.Common;
import common.Common.HeaderType;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientInterceptors;
import io.grpc.Grpc;
import io.grpc.Metadata;
import io.grpc.TlsChannelCredentials;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.MetadataUtils;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.MessageDigest;
import java.security.PrivateKey;
import java.security.SecureRandom;
import java.security.Signature;
import java.security.cert.CertificateFactory;
import java.security.interfaces.ECPrivateKey;
import java.security.spec.PKCS8EncodedKeySpec;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.HexFormat;
import java.util.List;
import msp.Identities.SerializedIdentity;
import orderer.Ab;
import orderer.AtomicBroadcastGrpc;

/** Submits a transaction, and prints the transactions of the channel up to this one. */
public final class Hello {
  private static final int NONCE_BYTES = 24;
  /** The maximum value when read as unsigned. */
  private static final long FOR_EVER = -1;

  private final String channel;
  private final ByteString creator;
  private final PrivateKey key;
  private final Channel orderer;

  /** Opens the channel of a connection file, using its first node. */
  private Hello(Path path) throws IOException, GeneralSecurityException {
    JsonObject file = JsonParser.parseString(Files.readString(path)).getAsJsonObject();
    JsonObject identity = file.getAsJsonObject("identity");
    Path msp = path.resolveSibling(identity.get("msp").getAsString());
    byte[] certificate =
        pemFiles(msp.resolve("signcerts"), "CERTIFICATE").stream()
            .findFirst()
            .orElseThrow(() -> new IOException(msp.resolve("signcerts") + " has no certificate"))
            .getBytes(StandardCharsets.ISO_8859_1);
    channel = file.get("channel").getAsString();
    creator =
        SerializedIdentity.newBuilder()
            .setMspid(identity.get("msp_id").getAsString())
            .setIdBytes(ByteString.copyFrom(certificate))
            .build()
            .toByteString();
    key = privateKey(certificate, msp.resolve("keystore"));
    String authorities = file.getAsJsonObject("tls").get("ca").getAsString();
    var tls = TlsChannelCredentials.newBuilder().trustManager(path.resolveSibling(authorities).toFile());
    JsonObject node = file.getAsJsonArray("orderers").get(0).getAsJsonObject();
    orderer =
        Grpc.newChannelBuilder(node.get("address").getAsString(), tls.build())
            // Blocks may be larger than the 4 MB that gRPC accepts by default.
            .maxInboundMessageSize(Integer.MAX_VALUE)
            .build();
  }

  /** The files of a folder that have a PEM block with this label, in order of name. */
  private static List<String> pemFiles(Path folder, String label) throws IOException {
    List<String> contents = new ArrayList<>();
    try (var files = Files.list(folder)) {
      for (Path file : files.filter(Files::isRegularFile).filter(Files::isReadable).sorted().toList()) {
        contents.add(Files.readString(file, StandardCharsets.ISO_8859_1));
      }
    }
    return contents.stream().filter(content -> content.contains("-----BEGIN " + label + "-----")).toList();
  }

  /** The key of the certificate. The keystore may also have keys of earlier enrolments. */
  private static PrivateKey privateKey(byte[] certificate, Path keystore) throws IOException, GeneralSecurityException {
    var x509 = CertificateFactory.getInstance("X.509").generateCertificate(new ByteArrayInputStream(certificate));
    for (String pem : pemFiles(keystore, "PRIVATE KEY")) {
      try {
        var pkcs8 = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(pem.replaceAll("-----[^-]+-----", "")));
        PrivateKey candidate = KeyFactory.getInstance(x509.getPublicKey().getAlgorithm()).generatePrivate(pkcs8);
        Signature probe = algorithm(candidate);
        probe.initSign(candidate);
        probe.update(certificate);
        byte[] signature = probe.sign();
        probe.initVerify(x509.getPublicKey());
        probe.update(certificate);
        if (probe.verify(signature)) {
          return candidate;
        }
      } catch (GeneralSecurityException | IllegalArgumentException otherKindOfKey) {
        // Try the next file.
      }
    }
    throw new IOException(keystore + " has no key that matches the certificate");
  }

  private static Signature algorithm(PrivateKey key) throws GeneralSecurityException {
    return Signature.getInstance(key instanceof ECPrivateKey ? "SHA256withECDSA" : "Ed25519");
  }

  private ByteString sign(byte[] message) throws GeneralSecurityException {
    Signature signer = algorithm(key);
    byte[] signature;
    do {
      signer.initSign(key);
      signer.update(message);
      signature = signer.sign();
    } while (key instanceof ECPrivateKey ec && hasHighS(signature, ec.getParams().getOrder()));
    return ByteString.copyFrom(signature);
  }

  /** Orderers accept only the lower of the two valid S values. S is the last part of the signature. */
  private static boolean hasHighS(byte[] signature, BigInteger order) {
    BigInteger s = new BigInteger(1, Arrays.copyOfRange(signature, signature[3] + 6, signature.length));
    return s.shiftLeft(1).compareTo(order) > 0;
  }

  private Common.Envelope envelope(HeaderType type, ByteString nonce, ByteString data) throws GeneralSecurityException {
    var channelHeader =
        Common.ChannelHeader.newBuilder()
            .setType(type.getNumber())
            .setTimestamp(Timestamp.newBuilder().setSeconds(Instant.now().getEpochSecond()))
            .setChannelId(channel)
            .setTxId(txId(nonce));
    var signatureHeader = Common.SignatureHeader.newBuilder().setCreator(creator).setNonce(nonce);
    var header =
        Common.Header.newBuilder()
            .setChannelHeader(channelHeader.build().toByteString())
            .setSignatureHeader(signatureHeader.build().toByteString());
    ByteString payload = Common.Payload.newBuilder().setHeader(header).setData(data).build().toByteString();
    return Common.Envelope.newBuilder().setPayload(payload).setSignature(sign(payload.toByteArray())).build();
  }

  private String txId(ByteString nonce) throws GeneralSecurityException {
    byte[] hash = MessageDigest.getInstance("SHA-256").digest(nonce.concat(creator).toByteArray());
    return HexFormat.of().formatHex(hash);
  }

  private static ByteString nonce() {
    byte[] nonce = new byte[NONCE_BYTES];
    new SecureRandom().nextBytes(nonce);
    return ByteString.copyFrom(nonce);
  }

  /**
   * Prints the transaction ID, and returns it once the transaction is in a block. After an error it may still be
   * ordered, so submitting the same text again can repeat it.
   */
  private String submit(String text) throws GeneralSecurityException {
    ByteString nonce = nonce();
    String txId = txId(nonce);
    System.out.println("submitting " + txId);
    try {
      broadcast(envelope(HeaderType.MESSAGE, nonce, ByteString.copyFromUtf8(text)));
    } catch (RuntimeException error) {
      throw new IllegalStateException("transaction " + txId + ": " + error.getMessage(), error);
    }
    return txId;
  }

  private void broadcast(Common.Envelope envelope) {
    var metadata = new Metadata();
    metadata.put(Metadata.Key.of("x-acknowledge", Metadata.ASCII_STRING_MARSHALLER), "committed");
    Channel committed = ClientInterceptors.intercept(orderer, MetadataUtils.newAttachHeadersInterceptor(metadata));
    Ab.BroadcastResponse answer =
        ClientCalls.blockingServerStreamingCall(
                committed, AtomicBroadcastGrpc.getBroadcastMethod(), CallOptions.DEFAULT, envelope)
            .next();
    if (answer.getStatus() != Common.Status.SUCCESS) {
      throw new IllegalStateException(answer.getStatus() + ": " + answer.getInfo());
    }
  }

  /** Prints the transactions from block 1 up to the transaction with this ID. */
  private void follow(String last) throws GeneralSecurityException, IOException {
    var seek = Ab.SeekInfo.newBuilder().setStart(position(1)).setStop(position(FOR_EVER)).build();
    Common.Envelope request = envelope(HeaderType.DELIVER_SEEK_INFO, nonce(), seek.toByteString());
    var messages =
        ClientCalls.blockingServerStreamingCall(
            orderer, AtomicBroadcastGrpc.getDeliverMethod(), CallOptions.DEFAULT, request);
    while (true) {
      Ab.DeliverResponse message = messages.next();
      if (!message.hasBlock()) {
        throw new IllegalStateException("delivery ended with " + message.getStatus());
      }
      for (ByteString entry : message.getBlock().getData().getDataList()) {
        var payload = Common.Payload.parseFrom(Common.Envelope.parseFrom(entry).getPayload());
        var header = Common.ChannelHeader.parseFrom(payload.getHeader().getChannelHeader());
        if (header.getType() != HeaderType.CONFIG.getNumber()) {
          long block = message.getBlock().getHeader().getNumber();
          System.out.println("block " + block + ": " + payload.getData().toStringUtf8());
        }
        if (header.getTxId().equals(last)) {
          return;
        }
      }
    }
  }

  private static Ab.SeekPosition position(long number) {
    return Ab.SeekPosition.newBuilder().setSpecified(Ab.SeekSpecified.newBuilder().setNumber(number)).build();
  }

  public static void main(String[] arguments) throws Exception {
    if (arguments.length == 0) {
      throw new IllegalArgumentException("usage: Hello CONNECTION-FILE [TEXT]");
    }
    Hello channel = new Hello(Path.of(arguments[0]));
    String txId = channel.submit(arguments.length > 1 ? arguments[1] : "hello");
    System.out.println("submitted " + txId);
    channel.follow(txId);
    System.exit(0); // the connection's threads would keep the JVM alive
  }
}
