// Passes optional values on, which `exactOptionalPropertyTypes` allows only if the declarations include `undefined`.

import { Client, RefusedError, verifyProof } from 'ordain-client';

export async function use(signal?: AbortSignal, count?: number, flag?: boolean, hash?: string): Promise<Date[]> {
  const client = new Client('connection.json', { patience: count });
  const receipt = await client.submitWithReceipt(await client.submit('x', { signal }), { signal });
  const proof = await client.proof(receipt, { fromConfig: count, wholeBlock: flag });
  if (!verifyProof(proof.bytes, '', { requireBft: flag, configHash: hash }).isBft) {
    throw new RefusedError('no quorum', { cause: proof, status: count });
  }
  const times: Date[] = [];
  for await (const { time } of client.follow(0, { until: count, dropRepeats: flag, signal })) {
    if (time) times.push(time);
  }
  return times;
}
