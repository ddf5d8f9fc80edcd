import { useState } from 'preact/hooks';
import { type Loaded, type Problem, request } from './api';
import { Alert, Copied } from './parts';

/** Time for the browser to start the download before its content is released. */
const RELEASE_MS = 60_000;

interface Saved {
  command: string;
  disclosesBlock: boolean;
  /** Whether a forger needs the keys of several orderers. */
  isBft: boolean;
}

/** Fetches the file itself, because a link could show neither an error nor what the proof discloses. */
export function ProofDownload({ url }: { url: string }) {
  const [{ value, problem, busy }, setState] = useState<Loaded<Saved | undefined> & { busy?: boolean }>({});
  const download = async () => {
    setState({ busy: true });
    try {
      setState({ value: await request(url, {}, save) });
    } catch (problem) {
      setState({ problem: problem as Problem });
    }
  };
  return (
    <>
      <button type="button" aria-disabled={busy} onClick={busy ? undefined : download}>
        {busy ? 'Collecting signatures …' : 'Download proof'}
      </button>
      {problem && <Alert problem={problem} />}
      <div role="status">
        {value?.disclosesBlock && (
          <p class="warn">
            The orderers do not sign statements, so this proof discloses all transactions of the block.
          </p>
        )}
        {value?.isBft === false && <p>One orderer's key is enough to make such a proof.</p>}
        <small>Anyone can verify a proof. It contains this envelope and the channel's configs.</small>
        {value && <Copied name="command" text={value.command} />}
      </div>
    </>
  );
}

async function save(response: Response): Promise<Saved | undefined> {
  const disclosesBlock = response.headers.get('ordain-discloses-block') === 'true';
  if (disclosesBlock && !confirm('This proof discloses all transactions of the block. Save it anyway?')) {
    return undefined;
  }
  const link = document.createElement('a');
  link.download = /"(.+)"/.exec(response.headers.get('content-disposition') ?? '')?.[1] ?? 'envelope.proof';
  link.href = URL.createObjectURL(await response.blob());
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), RELEASE_MS);
  const isBft = response.headers.get('ordain-bft') === 'true';
  const command = `ordain verify ${link.download} --genesis ${response.headers.get('ordain-genesis-hash')}`;
  return { command: isBft ? `${command} --require-bft` : command, disclosesBlock, isBft };
}
