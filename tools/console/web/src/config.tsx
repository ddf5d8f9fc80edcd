import { useEffect, useState } from 'preact/hooks';
import { type ConfigChange, type ConfigView, type Explanation, type Problem, request, useResponse } from './api';
import { count, date } from './format';
import { Alert, Copied, Expiry, Loading, Table, Time } from './parts';
import { apiUrl, viewUrl } from './urls';

export function ConfigPage() {
  const { value: config, problem } = useResponse<ConfigView>(apiUrl('/config'));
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
      {problem && <Alert problem={problem} />}
      {config ? <Config config={config} /> : !problem && <Loading />}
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
    <Update />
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
    <History />
  </>
);

/** Explains an uploaded config update. */
function Update() {
  const [explained, setExplained] = useState<{ file: string; answer?: Explanation; problem?: Problem }>();
  const explain = async (file: File | undefined) => {
    if (!file) return;
    setExplained({ file: file.name });
    try {
      const answer = await request<Explanation>(apiUrl('/config/explain'), { method: 'POST', body: file });
      setExplained({ file: file.name, answer });
    } catch (problem) {
      setExplained({ file: file.name, problem: problem as Problem });
    }
  };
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
        <small>to see its changes and its missing signatures. Nothing is sent to the channel.</small>
      </label>
      {explained && (
        <div class="explained" role="status">
          <h3>{explained.file}</h3>
          {explained.problem && <Alert problem={explained.problem} />}
          {explained.answer && <Explained answer={explained.answer} file={explained.file} />}
        </div>
      )}
    </>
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
      <li key={index}>{change}</li>
    ))}
  </ul>
);

function History() {
  const [before, setBefore] = useState<number | null>(null);
  const [changes, setChanges] = useState<ConfigChange[]>([]);
  const address = apiUrl(`/config/changes${before === null ? '' : `?before=${before}`}`);
  const { value: page, problem } = useResponse<{ changes: ConfigChange[]; next: number | null }>(address);
  useEffect(() => {
    if (page) setChanges(known => [...known, ...page.changes]);
  }, [page]);
  return (
    <>
      <h2>History</h2>
      <small class="clock">Each time comes from the clock of the node or tool that created the config.</small>
      {problem && <Alert problem={problem} />}
      <ol class="history">
        {changes.map(change => (
          <li key={change.block}>
            <a href={viewUrl(`/blocks/${change.block}`)}>Block {count(change.block)}</a> <Time utc={change.time} />{' '}
            <span class="quiet">{change.by.length > 0 && `by ${change.by.join(', ')}`}</span>
            <Changes changes={change.changes} />
          </li>
        ))}
      </ol>
      {page && page.next !== null && (
        <button type="button" onClick={() => setBefore(page.next)}>
          Older changes
        </button>
      )}
    </>
  );
}
