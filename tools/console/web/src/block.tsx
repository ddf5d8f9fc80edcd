import { useLayoutEffect, useState } from 'preact/hooks';
import { useLocation } from 'preact-iso';
import { type Block, type EnvelopeSummary, request, useResponse } from './api';
import { Changes } from './config';
import { EnvelopeRow } from './envelope';
import { commonName, count, counted, size } from './format';
import type { Live } from './live';
import { Alert, Checked, Copied, Download, Fact, Facts, Loading, Time } from './parts';
import { NONE_SEEN, Rows, useLoaded } from './rows';
import { apiUrl, viewUrl } from './urls';

const ROW_HEIGHT = 52;

export function BlockPage({ number, live }: { number: string; live: Live }) {
  const { value: block, problem } = useResponse<Block>(apiUrl(`/blocks/${number}`));
  const at = Number(number);
  return (
    <section class="page split fill">
      <header class="title">
        <h1>Block {count(at)}</h1>
        <Neighbours at={at} height={live.height} />
      </header>
      {problem && <Alert problem={problem} />}
      {block ? (
        <>
          <BlockFacts block={block} />
          <Envelopes key={at} block={block} />
        </>
      ) : (
        !problem && <Loading />
      )}
    </section>
  );
}

/** Links to the previous and next block, which the arrow keys also follow. */
function Neighbours({ at, height }: { at: number; height: number }) {
  const { route } = useLocation();
  const [before, after] = [at > 0 && viewUrl(`/blocks/${at - 1}`), at + 1 < height && viewUrl(`/blocks/${at + 1}`)];
  // Runs before painting, so that a key never navigates relative to the previously shown block.
  useLayoutEffect(() => {
    const follow = (event: KeyboardEvent) => {
      const address = { ArrowLeft: before, ArrowRight: after }[event.key];
      const typing = event.target instanceof HTMLInputElement;
      if (address && !typing && !event.altKey && !event.ctrlKey && !event.metaKey) route(address);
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
      {[block.signed, block.data, block.link].map(check => (
        <li key={check.text}>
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
  const { rows, problem } = useLoaded(from => loadEnvelopes(block, from), seen.startIndex, seen.stopIndex);
  return (
    <div class="envelopes">
      {block.configChange && (
        <section class="config-change">
          <h2>Config changes</h2>
          <Changes changes={block.configChange.changes} />
          {block.configChange.by.length > 0 && <small>Update signed by {block.configChange.by.join('; ')}</small>}
        </section>
      )}
      <h2>{counted(block.envelopes, 'envelope')}</h2>
      {problem && <Alert problem={problem} />}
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

async function loadEnvelopes(block: Block, from: number): Promise<[number, EnvelopeSummary][]> {
  const items =
    from < block.items.length
      ? block.items
      : (await request<{ items: EnvelopeSummary[] }>(apiUrl(`/blocks/${block.number}/envelopes?from=${from}`))).items;
  return items.map(envelope => [envelope.index, envelope]);
}
