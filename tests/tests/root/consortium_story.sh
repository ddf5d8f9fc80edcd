# Three organisations found a channel. Node M of organisation N listens on port 7NM0.
as 1 ordain network init-member . --org Org1MSP:org1.test --nodes 127.0.0.1:7110,127.0.0.1:7120
as 2 ordain network init-member . --org Org2MSP:org2.test --nodes 127.0.0.1:7210
as 3 ordain network init-member . --org Org3MSP:org3.test --nodes 127.0.0.1:7310
send Org1MSP.json 1 2 3
send Org2MSP.json 2 1 3
send Org3MSP.json 3 1 2
terms="Org1MSP.json Org2MSP.json Org3MSP.json --channel trade --consensus $CONSENSUS"
hash=$(as 2 ordain network assemble $terms | sed -n 's/^genesis hash: //p')
send trade.block 2 1 3
start 1 2
for org in 1 2 3; do
    start $org 1
    as $org ordain network join trade.block $terms --timeout 2m
done
healthy 1 2 3
for org in 1 2 3; do start_load $org trade; done
progress_without_failures
fails as 2 ls ../org1

# They admit a fourth.
as 4 ordain network init-member . --org Org4MSP:org4.test --nodes 127.0.0.1:7410
send Org4MSP.json 4 1
as 1 ordain config add-member Org4MSP.json --output admit.plan
circulate admit.plan 1 2 3
as 1 ordain config submit admit.plan --yes
send admit.plan 1 4
send trade.block 1 4
start 4 1
as 4 ordain network join trade.block --hash "$hash" --timeout 2m
as 4 ordain config submit admit.plan --yes
healthy 1 2 3 4
as 4 ordain channel info --json | grep '"consenter"'
start_load 4 trade
progress_without_failures

# Three of the four create a second channel.
as 4 ordain channel create second --plan second.plan --without Org3MSP
circulate second.plan 4 1 2
for org in 1 2 4; do as $org ordain config submit second.plan --yes; done
healthy 1 2 4
start_load 2 second
progress_without_failures

# The first organisation replaces its CAs in both channels.
as 1 cp -r crypto/ordererOrganizations/org1.test/users/User1@org1.test/msp old-user
as 1 tar -cf old-user.tar --remove-files old-user
as 1 ordain config replace-ca --output ca.plan
circulate ca.plan 1 2 4
as 1 ordain config replace-ca --apply ca.plan --yes --no-peers
for node in 1 2; do
    restart 1 $node
    healthy 1
done
as 1 ordain config replace-ca --finish --yes
healthy 1 2 3 4
progress_without_failures
as 1 tar -xf old-user.tar
echo late | as 1 ordain broadcast --msp old-user --msp-id Org1MSP 2>&1 | grep FORBIDDEN
as 1 rm -r old-user

# The others remove the third organisation, which keeps submitting.
as 2 ordain config remove-member Org3MSP --output remove.plan
circulate remove.plan 2 1 4
as 2 ordain config submit remove.plan --yes
healthy 1 2 4
stop_load 3 trade
echo late | fails as 3 ordain broadcast --acknowledge committed --timeout 10s
stop 3 1
progress_without_failures

# Eleven years pass while the nodes run, and all certificates expire.
echo +11y > clock.new
mv clock.new clock
for org in 1 2 4; do eventually grep expired load/$org-trade.log; done
for org in 1 2 4; do
    as $org ordain crypto renew --ca .
    restart $org 1
done
restart 1 2
progress
rm -f load/*.failed
for org in 1 2 4; do
    for channel in trade second; do
        as $org ordain config set-org-msp Org${org}MSP --org-msp crypto/ordererOrganizations/org$org.test/msp --channel $channel --yes
    done
done
healthy 1 2 4
progress_without_failures

# Nothing that was acknowledged is lost or repeated on any node.
for org in 1 2 4; do stop_load $org trade; done
stop_load 2 second
for node in '1 1' '1 2' '2 1' '4 1'; do
    for channel in trade second; do eventually has_everything $node $channel; done
done
for node in '1 1' '1 2' '2 1' '4 1'; do stop $node; done
wc -l load/*.ids
