#!/usr/bin/env bash
# Tests Python processes that fork while they use a client: gunicorn's workers, and children of os.fork().
source lib/check.sh

python=$(dirname "$(lib/build.sh python)")/python
gunicorn=$(dirname "$(lib/python.sh)")/gunicorn

works "gunicorn --preload with a following thread" "$python" -B lib/conditions/forks.py preload "$gunicorn"
works "children of a busy parent" "$python" -B lib/conditions/forks.py children
works "children with the oldest supported libraries" \
    env PYTHONPATH="$INTEROP_ROOT/clients/python" "$(lib/python-oldest.sh)" -B lib/conditions/forks.py children
works "children with gRPC's own fork support" env GRPC_ENABLE_FORK_SUPPORT=1 "$python" -B lib/conditions/forks.py children
