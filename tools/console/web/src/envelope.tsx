import { useContext } from 'preact/hooks';
import { useLocation } from 'preact-iso';
import { Channel, type Envelope, type EnvelopeSummary, FINAL, useResponse } from './api';
import { commonName, count, signerNames, size } from './format';
import { Checked, Copied, Download, Fact, Facts, Outcome, Pending, Time, Words } from './parts';
import { PayloadViews } from './payload';
import { ProofDownload } from './proof';
import { Line } from './text';
import { AgentTransaction, Transaction } from './transaction';
import { apiUrl, viewUrl } from './urls';

/** Number of transaction ID digits shown in a row. The search box accepts this prefix. */
export const SHORT_ID_DIGITS = 12;

export function EnvelopePage({ number, index }: { number: number; index: number }) {
  const path = `/blocks/${number}/envelopes/${index}`;
  const { value: envelope, problem } = useResponse<Envelope>(apiUrl(path), {
    // Without the config, the signature was not checked.
    isFinal: envelope => envelope.signature !== null,
  });
  const { text } = useLocation().query;
  const { value: match } = useResponse<{ offset: number | null }>(
    text ? apiUrl(`${path}/match?${new URLSearchParams({ text })}`) : null,
    FINAL,
  );
  const hasProofs = useContext(Channel).overview?.source !== 'peer';
  const block = viewUrl(`/blocks/${number}`);
  return (
    <section class="page split">
      <header class="title">
        <h1>Envelope {index}</h1>
        <a href={block}>of block {count(number)}</a>
      </header>
      <Pending value={envelope} problem={problem} />
      {envelope && (
        <>
          <EnvelopeFacts envelope={envelope} path={path} hasProofs={hasProofs} />
          <div>
            {envelope.type === 'config' && (
              <p class="call">
                This envelope contains the full config. <a href={block}>See what changed</a>.
              </p>
            )}
            {envelope.transaction && <Transaction transaction={envelope.transaction} />}
            {envelope.agent && <AgentTransaction message={envelope.agent} />}
            <PayloadViews
              key={`${path} ${match?.offset}`}
              match={match?.offset ?? undefined}
              payload={envelope.payload}
              url={apiUrl(`${path}/payload`)}
              open={!envelope.transaction && !envelope.agent}
            />
          </div>
        </>
      )}
    </section>
  );
}

const EnvelopeFacts = ({ envelope, path, hasProofs }: { envelope: Envelope; path: string; hasProofs: boolean }) => (
  <Facts>
    <Fact name="Status">
      <Outcome envelope={envelope} />
      {envelope.verdict.kind === 'invalid' && !envelope.agent && ` ${envelope.verdict.code}`}
      {envelope.agent && <small>Only the agents' state shows whether this request took effect.</small>}
      {envelope.transaction && envelope.verdict.kind === 'ordered' && (
        <small>Peers validate transactions. Read the channel from a peer to see the result.</small>
      )}
    </Fact>
    <Fact name="Type">{envelope.type}</Fact>
    {envelope.txId && (
      <Fact name="Transaction ID">
        <Copied name="transaction ID" text={envelope.txId} />
      </Fact>
    )}
    {envelope.headerTxId && (
      <Fact name="Transaction ID in the header">
        <code>{envelope.headerTxId}</code>
        <small>This ID does not match the hash of the nonce and the creator.</small>
      </Fact>
    )}
    {envelope.updateSigners.length > 0 && (
      <Fact name="Update signed by">
        <ul class="plain">
          {envelope.updateSigners.map(({ mspId, subject }) => (
            <li key={`${mspId} ${subject}`}>
              {mspId}
              {subject && <small>{subject}</small>}
            </li>
          ))}
        </ul>
      </Fact>
    )}
    <Fact name={envelope.type === 'config' ? 'Written by' : 'Created by'}>
      {envelope.mspId ? (
        <a href={viewUrl(`/blocks?${new URLSearchParams({ organization: envelope.mspId })}`)}>{envelope.mspId}</a>
      ) : (
        'no verified signer'
      )}
      {envelope.creator && <small>{envelope.creator}</small>}
    </Fact>
    {envelope.signature && (
      <Fact name="Envelope signature">
        <Checked check={envelope.signature} />
      </Fact>
    )}
    <Fact name="Time on the sender's clock">
      <Time utc={envelope.time} />
    </Fact>
    <Fact name="Size">
      {size(envelope.bytes)} <Download url={apiUrl(`${path}/bytes`)}>Download envelope</Download>
    </Fact>
    {hasProofs && envelope.type !== 'config' && (
      <Fact name="Offline proof">
        <ProofDownload key={path} url={apiUrl(`${path}/proof`)} />
      </Fact>
    )}
  </Facts>
);

interface EnvelopeRowProps {
  block: number;
  index: number;
  /** Undefined while loading. */
  envelope: EnvelopeSummary | null | undefined;
  /** For a search result: the text that was searched for, and the excerpt that replaces the preview. */
  match?: { text: string; excerpt: string };
}

/** An orderer signs a config's envelope, but the signers of its update are responsible for it. */
function senders({ type, mspId, creator, updateSigners }: EnvelopeSummary): string {
  if (type !== 'config') return [mspId, creator && commonName(creator)].filter(Boolean).join(' · ');
  return updateSigners.length > 0 ? `signed by ${signerNames(updateSigners)}` : '';
}

export function EnvelopeRow({ block, index, envelope, match }: EnvelopeRowProps) {
  const query = match ? `?${new URLSearchParams({ text: match.text })}` : '';
  const call = envelope?.action ?? envelope?.function;
  return (
    <a class="envelope-row" href={viewUrl(`/blocks/${block}/envelopes/${index}${query}`)}>
      <b>{match ? `${count(block)} / ${index}` : index}</b>
      {envelope ? (
        <>
          <span>
            {call && <Words class="function">{call} </Words>}
            {envelope.type === 'config' && !match && <Words class="config">Channel config</Words>}
            <Line text={match?.excerpt ?? envelope.preview} startsJson={!match && envelope.previewIsJson} />
          </span>
          {envelope.verdict.kind !== 'ordered' && <Outcome envelope={envelope} />}
          <small>
            <Words>
              {envelope.txId && <code>{envelope.txId.slice(0, SHORT_ID_DIGITS)} · </code>}
              {[envelope.chaincode ?? envelope.type, size(envelope.bytes).replace(' ', '\u00a0'), senders(envelope)]
                .filter(Boolean)
                .join(' · ')}
            </Words>
          </small>
        </>
      ) : (
        <span class="quiet">…</span>
      )}
    </a>
  );
}
