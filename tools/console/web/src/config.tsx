import { useState } from 'preact/hooks';
import { type ConfigChange, type ConfigView, type Explanation, FINAL, useResponse } from './api';
import { count, date, signerNames } from './format';
import { Copied, Expiry, Pending, Table, Time } from './parts';
import { apiUrl, viewUrl } from './urls';
import { useKept } from './visit';

export function ConfigPage() {
  const { value: config, problem } = useResponse<ConfigView>(apiUrl('/config'), { keep: true });
  return (
    <section class="page">
      <header class="title">
        <h1>Config</h1>
        {config && (
          <span class="quiet">
            Sequence {config.sequence}, active since{' '}
            <a href={viewUrl(`/blocks/${config.block}`)}>block {count(config.block)}</a>
          </span>
        )}
      </header>
      <Pending value={config} problem={problem} />
      {config && <Config config={config} />}
    </section>
  );
}

const Config = ({ config }: { config: ConfigView }) => (
  <>
    <h2>Permissions</h2>
    <Table
      label="Permissions"
      columns={['Action', 'Required signatures']}
      rows={config.tasks.map(({ task, sentence, policy }) => [
        <b key="task">{task}</b>,
        <span key="policy">
          {sentence} <small>{policy}</small>
        </span>,
      ])}
      none="The config has no policies for these actions."
    />
    <details>
      <summary>All policies</summary>
      <Table
        label="All policies"
        columns={['Policy', 'Required signatures']}
        rows={config.policies.map(({ path, sentence }) => [<code key="path">{path}</code>, sentence])}
        none="No policies."
      />
    </details>
    <Update config={config.block} />
    <h2>Organisations</h2>
    <Table
      label="Organisations"
      columns={['MSP ID', 'Type', 'Root CA', 'Endpoints']}
      rows={config.organizations.map(organization => [
        <b key="id">{organization.mspId}</b>,
        organization.group,
        organization.certificatesEnd ? `valid until ${date(organization.certificatesEnd)}` : '–',
        organization.endpoints.join(', ') || '–',
      ])}
      none="No organisations."
    />
    <h2>Consenters</h2>
    <p class="quiet">
      {config.consensus}
      {config.batch.map(({ label, value }) => ` · ${label} ${value}`)}
      {config.capabilities.length > 0 && ` · capabilities ${config.capabilities.join(', ')}`}
    </p>
    <Table
      label="Consenters"
      columns={['Address', 'MSP ID', 'Certificate']}
      rows={config.consenters.map(({ address, mspId, daysLeft }) => [
        <b key="address">{address}</b>,
        mspId ?? '–',
        <Expiry key="days" days={daysLeft} />,
      ])}
      none="The config lists no consenters."
    />
    <h2>History</h2>
    <small class="clock">Each time comes from the clock of the node or tool that created the config.</small>
    <History before={config.block + 1} />
  </>
);

/** Explains an uploaded config update, again whenever there is a new config block. */
function Update({ config }: { config: number }) {
  const [upload, setUpload] = useState<{ file: string; body: ArrayBuffer; serial: number }>();
  // Reads the file now, because signing changes it.
  const explain = async (file: File | undefined) =>
    file && setUpload({ file: file.name, body: await file.arrayBuffer(), serial: (upload?.serial ?? 0) + 1 });
  return (
    <>
      <h2>Check a config update</h2>
      <label class="upload">
        <input
          class="unseen"
          type="file"
          onChange={event => {
            explain(event.currentTarget.files?.[0]);
            event.currentTarget.value = '';
          }}
        />
        <b>Choose a config update file</b>{' '}
        <small>or a plan, to see its changes and its missing signatures. Nothing is sent to the channel.</small>
      </label>
      {upload && <Upload key={`${upload.serial} ${config}`} file={upload.file} body={upload.body} />}
    </>
  );
}

function Upload({ file, body }: { file: string; body: ArrayBuffer }) {
  const { value, problem } = useResponse<Explanation>(apiUrl('/config/explain'), { ...FINAL, body });
  return (
    <div class="explained" role="status">
      <h3>{file}</h3>
      <Pending value={value} problem={problem} />
      {value && <Explained answer={value} file={file} />}
    </div>
  );
}

/** Quotes a file name as one shell argument that cannot be mistaken for a flag. */
const shellWord = (file: string) => (/^\w[\w.-]*$/.test(file) ? file : `'./${file.replaceAll("'", "'\\''")}'`);

const Explained = ({ answer, file }: { answer: Explanation; file: string }) => (
  <>
    <p>{answer.sentence}</p>
    <ul class="plain" aria-label="Signatures">
      {answer.signed.map(who => (
        <li key={who}>
          <span class="good">✓ signed:</span> {who}
        </li>
      ))}
      {answer.missing.map(who => (
        <li key={who}>
          <span class="bad">✗ not signed:</span> {who}
        </li>
      ))}
    </ul>
    {answer.command && <Copied name="command" text={answer.command.replace('update.pb', () => shellWord(file))} />}
    <Changes changes={answer.changes} />
  </>
);

export const Changes = ({ changes }: { changes: string[] }) => (
  <ul class="changes" aria-label="Changes">
    {changes.map((change, index) => (
      <Change key={index} lines={change.split('\n')} />
    ))}
  </ul>
);

const Change = ({ lines: [element, ...details] }: { lines: string[] }) => (
  <li>
    {element}
    {details.map((detail, index) => (
      <p key={index}>{detail}</p>
    ))}
  </li>
);

/** The config blocks before a block, and the older ones on request. */
function History({ before }: { before: number }) {
  const url = apiUrl(`/config/changes?before=${before}`);
  const { value: page, problem } = useResponse<{ changes: ConfigChange[]; next: number | null }>(url, {
    ...FINAL,
    keep: true,
  });
  const [showsOlder, setShowsOlder] = useKept<boolean>(`older than ${before}`);
  if (!page) return <Pending problem={problem} />;
  return (
    <>
      <ol class="history">
        {page.changes.map(({ block, time, signers, changes }) => (
          <li key={block}>
            <a href={viewUrl(`/blocks/${block}`)}>Block {count(block)}</a> <Time utc={time} />{' '}
            <span class="quiet">{signers.length > 0 && `by ${signerNames(signers)}`}</span>
            <Changes changes={changes} />
          </li>
        ))}
      </ol>
      {page.next !== null && (
        <div>
          {showsOlder ? (
            <History before={page.next} />
          ) : (
            <button type="button" onClick={() => setShowsOlder(true)}>
              Older changes
            </button>
          )}
        </div>
      )}
    </>
  );
}
