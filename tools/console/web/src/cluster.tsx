import { useContext } from 'preact/hooks';
import { Channel, type ClusterView, type NodeView, useResponse } from './api';
import { Charts } from './charts';
import { counted, rate, size } from './format';
import { Expiry, Mark, Pending, Table, withCode } from './parts';
import { apiUrl } from './urls';

const REFRESH_SECONDS = 2;

export function ClusterPage() {
  const { value: cluster, problem } = useResponse<ClusterView>(apiUrl('/cluster'), { refreshSeconds: REFRESH_SECONDS });
  return (
    <section class="page">
      <header class="title">
        <h1>Cluster</h1>
        {cluster && <Summary cluster={cluster} />}
      </header>
      <Pending value={cluster} problem={problem} />
      {cluster && <Cluster cluster={cluster} />}
    </section>
  );
}

function Summary({ cluster }: { cluster: ClusterView }) {
  const { leader, rate: recent } = cluster;
  if (useContext(Channel).liveness === 'stalled') return <span class="warn">not ordering</span>;
  const load = recent?.blocks ? `${counted(recent.perSecond, 'envelope', rate)} per second in the last minute` : 'idle';
  return <span class="quiet">{[leader && `Leader ${leader}`, recent && load].filter(Boolean).join(' · ')}</span>;
}

const Cluster = ({ cluster }: { cluster: ClusterView }) => (
  <>
    <Table
      label="Nodes"
      columns={['Node', 'Role', 'Height', 'Version', 'Disk space', 'Certificates']}
      rows={cluster.nodes.map(node => [
        <span key="node" class="checked">
          <Mark ok={node.answers} />
          <span>
            <b>{node.address}</b>
            {node.text && <small>{node.text}</small>}
          </span>
        </span>,
        node.role ?? '–',
        <Height key="height" node={node} />,
        node.version ?? '–',
        <Disks key="disks" disks={node.disks} />,
        <Certificates key="certificates" certificates={node.certificates} />,
      ])}
      none="No nodes are configured."
    />
    <Charts />
    <h2>Problems</h2>
    {cluster.findings.length === 0 && <p>No problems found.</p>}
    <Findings findings={cluster.findings} />
    {cluster.missingListeners.length > 0 && (
      <>
        <h2>Not checked</h2>
        <ul>
          {cluster.missingListeners.map(text => (
            <li key={text}>{text}</li>
          ))}
        </ul>
      </>
    )}
  </>
);

function Findings({ findings }: { findings: ClusterView['findings'] }) {
  const causes = findings.filter(({ cause }) => !cause);
  const consequences = (text: string) => findings.filter(({ cause }) => cause === text);
  return (
    <ul class="findings">
      {causes.map(({ severity, text, next }) => (
        <li key={text} class={severity}>
          <strong>{text}</strong>
          {consequences(text).map(consequence => (
            <p key={consequence.text} class="quiet">
              {consequence.text}
            </p>
          ))}
          {next && <p>{withCode(next)}</p>}
        </li>
      ))}
    </ul>
  );
}

function Height({ node: { height, lag } }: { node: NodeView }) {
  if (height === null) return <>–</>;
  return (
    <span>
      {counted(height, 'block')}
      {lag ? <small class="warn">{counted(lag, 'block')} behind</small> : null}
    </span>
  );
}

function Disks({ disks }: { disks: NodeView['disks'] }) {
  if (!disks.length) return <>–</>;
  return (
    <ul class="plain">
      {disks.map(({ purpose, freeBytes, totalBytes }) => (
        <li key={purpose}>
          {size(freeBytes)} free of {size(totalBytes)}
          <small>{purpose}</small>
        </li>
      ))}
    </ul>
  );
}

/** Shows the certificate that expires first. The tooltip lists all certificates. */
function Certificates({ certificates }: { certificates: NodeView['certificates'] }) {
  const [first] = certificates.toSorted((one, other) => one.daysLeft - other.daysLeft);
  if (!first) return <>–</>;
  return (
    <span title={certificates.map(({ purpose, notAfter }) => `${purpose}: ${notAfter}`).join('\n')}>
      <Expiry days={first.daysLeft} />
      <small>{first.purpose}</small>
    </span>
  );
}
