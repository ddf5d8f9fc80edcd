import { useContext, useLayoutEffect, useState } from 'preact/hooks';
import { useLocation } from 'preact-iso';
import { type Block, Channel, type EnvelopeSummary, Problem, useResponse } from './api';
import { Changes } from './config';
import { EnvelopeRow } from './envelope';
import { commonName, count, counted, signerNames, size } from './format';
import { Checked, Copied, Download, Fact, Facts, Pending, Time } from './parts';
import { NONE_SEEN, Rows, useLoaded } from './rows';
import { apiUrl, searchUrl, viewUrl } from './urls';

const ROW_HEIGHT = 52;

const isVerified = ({ link, data, signed }: Block) => link.ok && data.ok && signed.ok;

const UNVERIFIED = new Problem(
  'This block is not verified.',
  'Do not rely on its contents. The checks below give the reason.',
);

export function BlockPage({ number: at }: { number: number }) {
  const { value: block, problem } = useResponse<Block>(apiUrl(`/blocks/${at}`), {
    // A check also fails while the nodes that it needs are unavailable.
    isFinal: isVerified,
  });
  // A number or date in the search box may also be a part of a payload.
  const { typed } = useLocation().query;
  const oldest = useContext(Channel).overview?.index.from ?? 0;
  return (
    <section class="page split fill">
      <header class="title">
        <h1>Block {count(at)}</h1>
        {typed && <a href={searchUrl(typed, oldest)}>Search the payloads for “{typed}” instead</a>}
        <Neighbours at={at} />
      </header>
      <Pending value={block} problem={problem ?? (block && !isVerified(block) ? UNVERIFIED : undefined)} />
      {block && (
        <>
          <BlockFacts block={block} />
          <Envelopes key={at} block={block} />
        </>
      )}
    </section>
  );
}

/** Links to the previous and next block, which the arrow keys also follow. */
function Neighbours({ at }: { at: number }) {
  const { height } = useContext(Channel);
  const { route } = useLocation();
  const [before, after] = [
    at > 0 && at <= height && viewUrl(`/blocks/${at - 1}`),
    at + 1 < height && viewUrl(`/blocks/${at + 1}`),
  ];
  // Runs before painting, so that a key never navigates relative to the previously shown block.
  useLayoutEffect(() => {
    const follow = (event: KeyboardEvent) => {
      const address = { ArrowLeft: before, ArrowRight: after }[event.key];
      const typing = event.target instanceof HTMLInputElement;
      const hasModifier = event.altKey || event.ctrlKey || event.metaKey || event.shiftKey;
      if (address && !typing && !hasModifier) route(address);
    };
    addEventListener('keydown', follow);
    return () => removeEventListener('keydown', follow);
  }, [before, after, route]);
  return (
    <nav aria-label="Block navigation">
      {before && <a href={before}>← {count(at - 1)}</a>}
      {after && <a href={after}>{count(at + 1)} →</a>}
    </nav>
  );
}

const BlockFacts = ({ block }: { block: Block }) => (
  <aside>
    <ul class="checks" aria-label="Checks">
      {[block.signed, block.data, block.link].map((check, index) => (
        <li key={index}>
          <Checked check={check} />
        </li>
      ))}
    </ul>
    <Facts>
      <Fact name="Signed by">
        {block.signatures.length === 0 && 'no signatures'}
        <ul class="plain">
          {block.signatures.map((signer, index) => (
            <li key={index}>
              {signer.mspId ?? 'no verified signer'}
              {signer.consenter !== null && `, consenter ${signer.consenter}`}
              {signer.subject && <small title={signer.subject}>{commonName(signer.subject)}</small>}
            </li>
          ))}
        </ul>
      </Fact>
      <Fact name="Time signed by the orderers">{block.orderedAt ? <Time utc={block.orderedAt} /> : 'unknown'}</Fact>
      <Fact name="Time on the last sender's clock">
        <Time utc={block.time} />
      </Fact>
      <Fact name="Size">
        {size(block.bytes)} <Download url={apiUrl(`/blocks/${block.number}/bytes`)}>Download block</Download>
      </Fact>
      <Fact name="Hash">
        <Copied name="hash" text={block.hash} />
      </Fact>
      {block.previousHash && (
        <Fact name="Previous hash">
          <Copied name="previous hash" text={block.previousHash} />
        </Fact>
      )}
      <Fact name="Data hash">
        <Copied name="data hash" text={block.dataHash} />
      </Fact>
    </Facts>
  </aside>
);

function Envelopes({ block }: { block: Block }) {
  const [seen, setSeen] = useState(NONE_SEEN);
  const { rows, keep, problem } = useLoaded(
    from => apiUrl(`/blocks/${block.number}/envelopes?from=${from}`),
    (page: { items: EnvelopeSummary[] }) => page.items.map(envelope => [envelope.index, envelope]),
    seen.startIndex,
    seen.stopIndex,
  );
  for (const envelope of block.items) keep(envelope.index, envelope);
  return (
    <div class="envelopes">
      {block.configChange && (
        <section class="config-change">
          <h2>Config changes</h2>
          <Changes changes={block.configChange.changes} />
          {block.configChange.signers.length > 0 && (
            <small>Update signed by {signerNames(block.configChange.signers)}</small>
          )}
        </section>
      )}
      <h2>{counted(block.envelopes, 'envelope')}</h2>
      {problem && <Pending problem={problem} />}
      <Rows
        label="Envelopes"
        count={block.envelopes}
        row={index => <EnvelopeRow block={block.number} index={index} envelope={rows.get(index)} />}
        rowHeight={ROW_HEIGHT}
        onSeen={setSeen}
      />
    </div>
  );
}
