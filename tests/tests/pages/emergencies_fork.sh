# Node 1 has acknowledged blocks only in its Raft log. The other nodes then order a block that it never receives.
found_consortium etcdraft
on_node 1
order --orderer $NODE
ordain backup -o $BACKUP --orderer $NODE
systemctl stop orderer
orderer ledger export $CHANNEL --to 0 -o $ROOT/first.blocks
rm -r orderer1/data/chains/$CHANNEL
orderer ledger import $ROOT/first.blocks
on_node 3
order --orderer $NODE
systemctl stop orderer
orderer ledger export $CHANNEL -o $ROOT/old.blocks

# Node 2 is rebuilt with a new key, and becomes one of two new consenters.
on_node 2
systemctl stop orderer
rm -r orderer1/data
ordain crypto renew --new-key orderer1
second=$NODE=$NODE_DIR/tls/server.crt
on_node 1
recover --consenter $NODE=$NODE_DIR/tls/server.crt --consenter $second --output $UPDATE
for node in 2 1; do
    on_node $node
    ordain config sign $UPDATE --sign-as $MSP_ID=$ADMIN_MSP
done

# A crash after the config block leaves the old log.
cp -a orderer1/data/etcdraft old-log
recover --update $UPDATE --yes
rm -r orderer1/data/etcdraft
mv old-log orderer1/data/etcdraft
recover --update $UPDATE --yes | grep 'is recovered'
recover --update $UPDATE --yes | grep 'nothing to do'
refused 'a fork' recover --blocks $ROOT/old.blocks --output $ROOT/unused.pb

# Both consenters start from the config block, and the chain continues the backup.
orderer ledger export $CHANNEL -o $ROOT/new.blocks
systemctl start orderer
on_node 2
orderer ledger import $ROOT/new.blocks $(orderer ledger import $ROOT/new.blocks --dry-run | grep -e --all-stopped-at)
systemctl start orderer
order
ordain backup -o $BACKUP

on_node 3
systemctl start orderer
await_info 'two histories'
