# Rejected joins and requests return the texts that tools search for (docs/spec/behaviour.md §8, docs/spec/dropin.md
# §3), and the node keeps serving after each.
source lib/check.sh
source lib/rest.sh

block=$(genesis refused-join)
call "$channels" --form "config-block=@$block"
equal "status of the join" "$status" 201

call "$channels" --form "config-block=@$block"
refused "second join" 405 'cannot join: channel already exists'
matches "methods of an existing channel" "$headers" '^Allow: GET, DELETE$'

: >"$INTEROP_FOLDER/empty.block"
call "$channels" --form "config-block=@$INTEROP_FOLDER/empty.block"
refused "empty block" 400 'invalid join block: block is not a config block'

printf 'no block at all' >"$INTEROP_FOLDER/garbage.block"
call "$channels" --form "config-block=@$INTEROP_FOLDER/garbage.block"
equal "status of a malformed block" "$status" 400
matches "body of a malformed block" "$body" '^\{"error":"cannot unmarshal file part config-block into a block: .+"\}$'

# Changing the name in the config invalidates the data hash.
sed 's/refused-join/refused-jjin/' "$block" >"$INTEROP_FOLDER/changed.block"
call "$channels" --form "config-block=@$INTEROP_FOLDER/changed.block"
equal "status of a changed block" "$status" 400
matches "body of a changed block" "$body" '^\{"error":"invalid join block: .+"\}$'

call "$channels" --form "other=@$block"
refused "another part" 400 'form does not contains part key: config-block'
call "$channels" --form "config-block=text"
refused "part that is not a file" 400 'form does not contains part key: config-block'
call "$channels" --form "config-block=@$block" --form "more=@$block"
refused "two parts" 400 'form contains too many parts'
call "$channels" --data-binary "@$block" --header 'Content-Type:'
refused "no content type" 400 'unsupported Content-Type: []'

truncate --size 101M "$INTEROP_FOLDER/large.block"
call "$channels" --form "config-block=@$INTEROP_FOLDER/large.block"
refused "body above 100 MiB" 400 'cannot read form from request body: http: request body too large'

call "$channels/nobody-has-it"
refused "unknown channel" 404 'channel does not exist'
call "$channels/NotAllowed"
refused "invalid name" 400 "invalid channel ID: 'NotAllowed' contains illegal characters"
call "$channels" --request PATCH
equal "status of an unsupported method" "$status" 405
matches "body of an unsupported method" "$body" '^\{"error":"invalid request method: PATCH"\}$'
for path in "" /refused-join /refused-join/blocks/0; do
    call "$channels$path" --header 'Accept: text/html'
    refused "unsupported Accept header for $path" 406 'response Content-Type is application/json only'
    call "$channels$path" --header 'Accept: text/html, application/*'
    equal "status if JSON is among the accepted types" "$status" 200
done

call "$channels/refused-join"
matches "the channel after all rejections" "$body" '"status":"active","height":1\}$'
