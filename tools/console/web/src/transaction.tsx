import type { ComponentChildren } from 'preact';
import type { AgentMessage, FabricTransaction, Read, ScopedKey, Text, Write } from './api';
import { Fact, Facts, Table, Value } from './parts';

const NotShown = ({ parts }: { parts: string[] }) =>
  parts.length > 0 ? (
    <p class="note warn">Not shown: {parts.join(', ')}. See the Raw or Hex view for the full payload.</p>
  ) : null;

export const AgentTransaction = ({ message }: { message: AgentMessage }) => (
  <>
    <div class="call">
      <b>{message.action}</b> <small>request to the agent module {message.module}</small>
    </div>
    <NotShown parts={message.notShown} />
    <Table
      label="Request"
      columns={['Field', 'Value']}
      none="The request has no fields."
      rows={[
        ...message.fields,
        ...(message.channelTag ? [{ name: 'channel tag', value: message.channelTag }] : []),
      ].map(({ name, value }) => [
        <span key="name" class="field">
          {name}
        </span>,
        value ? <code class="value">{value}</code> : <span class="quiet">empty</span>,
      ])}
    />
  </>
);

export function Transaction({ transaction }: { transaction: FabricTransaction }) {
  const { response, event, notShown } = transaction;
  const writes = [...transaction.writes, ...transaction.privateWrites];
  const reads = [...transaction.reads, ...transaction.privateReads];
  return (
    <>
      <div class="call">
        <b>{transaction.function}</b>{' '}
        <small>
          of chaincode {transaction.chaincode} {transaction.version}
        </small>
        <ol aria-label="Arguments">
          {transaction.arguments.map((argument, index) => (
            <li key={index}>
              <Value value={argument} />
            </li>
          ))}
        </ol>
      </div>
      <NotShown parts={notShown} />
      <Section label="Writes" columns={['Key', 'Value']} rows={writes.map(writeRow)} />
      <Section
        label="Key metadata writes"
        columns={['Key', 'Entry', 'Value']}
        rows={transaction.metadataWrites.map(write => [
          <Key key="key" entry={write} />,
          write.name ?? <span class="bad">all entries deleted</span>,
          <Value key="value" value={write.value} />,
        ])}
      />
      <Section label="Reads" columns={['Key', 'Version']} rows={reads.map(readRow)} />
      <Section
        label="Range queries"
        columns={['From', 'To (exclusive)', 'Read']}
        rows={transaction.rangeQueries.map(query => [
          <>
            <KeyText text={query.start} /> <small>{query.namespace}</small>
          </>,
          <KeyText key="end" text={query.end} />,
          query.exhausted ? 'fully' : 'partially',
        ])}
      />
      <Section label="Range query results" columns={['Key', 'Version']} rows={transaction.rangeReads.map(readRow)} />
      <Section
        label="Private data collections"
        columns={['Collection', 'Hash of the private read-write set']}
        rows={transaction.collections.map(({ namespace, collection, hash }) => [
          <>
            {collection} <small>{namespace}</small>
          </>,
          <Value key="hash" value={hash} />,
        ])}
      />
      {writes.length + transaction.metadataWrites.length + notShown.length === 0 && (
        <p class="note quiet">The transaction has no writes.</p>
      )}
      <h2>Result</h2>
      <Facts>
        <Fact name="Chaincode response">
          {response.status} {response.message} {response.payload.bytes > 0 && <Value value={response.payload} />}
        </Fact>
        {event && (
          <Fact name={`Event ${event.name}`}>
            <Value value={event.payload} />
          </Fact>
        )}
        <Fact name="Endorsed by">
          {transaction.endorsers.length === 0 && 'no endorsements'}
          <ul class="plain">
            {transaction.endorsers.map((endorser, index) => (
              <li key={index}>
                {endorser.mspId ?? 'no verified signer'}
                <small>{endorser.subject}</small>
              </li>
            ))}
          </ul>
        </Fact>
      </Facts>
    </>
  );
}

const Section = (table: { label: string; columns: string[]; rows: ComponentChildren[][] }) =>
  table.rows.length > 0 ? (
    <>
      <h2>{table.label}</h2>
      <Table {...table} none="" />
    </>
  ) : null;

const readRow = (read: Read) => [<Key key="key" entry={read} />, read.version ?? 'did not exist'];

const writeRow = (write: Write) => [
  <Key key="key" entry={write} />,
  <>
    {(write.deleted || write.purged) && <span class="bad">{write.purged ? 'purged' : 'deleted'} </span>}
    {(write.value.bytes > 0 || !write.deleted) && <Value value={write.value} />}
    {write.collection !== null && write.value.bytes > 0 && <small> hash</small>}
  </>,
];

const Key = ({ entry }: { entry: ScopedKey }) => (
  <>
    <KeyText text={{ kind: entry.keyKind, text: entry.key, bytes: entry.keyBytes }} />{' '}
    <small>
      {entry.collection !== null && `key hash, private collection ${entry.collection} of `}
      {entry.namespace}
    </small>
  </>
);

/** A composite key has U+0000 before, between and after its parts. */
function KeyText({ text }: { text: Text }) {
  const isComplete = new TextEncoder().encode(text.text).length === text.bytes;
  const parts = text.text.split('\0');
  if (!isComplete || parts.length < 3 || parts[0] || parts.at(-1)) return <Value value={text} />;
  return (
    <span class="composite" title="Composite key">
      {parts.slice(1, -1).map((part, index) => (
        <code key={index} class="value">
          {part}
        </code>
      ))}
    </span>
  );
}
