import type { Signer } from './api';

const number = new Intl.NumberFormat('en');
const short = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const clock = new Intl.DateTimeFormat('en-GB', {
  day: 'numeric',
  month: 'short',
  year: 'numeric',
  hour: '2-digit',
  minute: '2-digit',
  second: '2-digit',
});
const day = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium' });

export const count = (value: number) => number.format(value);

export const rate = (perSecond: number) => short.format(perSecond);

/** `3 blocks`, `1 block` */
export const counted = (value: number, noun: string, format = count) =>
  `${format(value)} ${noun}${format(value) === '1' ? '' : 's'}`;

export function size(bytes: number): string {
  const units = [bytes === 1 ? 'byte' : 'bytes', 'KB', 'MB', 'GB', 'TB'];
  const unit = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(bytes, 1)) / 3));
  return `${short.format(bytes / 1000 ** unit)} ${units[unit]}`;
}

/** Formats a time in the user's time zone. */
export const time = (utc: string) => clock.format(new Date(utc)).replace(',', '');
export const date = (utc: string) => day.format(new Date(utc));

/** Returns the common name of a subject such as `CN=User1,OU=client`, or else the whole subject. */
export const commonName = (subject: string) => /(?:^|[,+/]\s*)CN=((?:\\.|[^,+/\\])+)/.exec(subject)?.[1] ?? subject;

/** `Admin of Org1MSP, Admin of Org2MSP` */
export const signerNames = (signers: Signer[]) =>
  signers.map(({ mspId, subject }) => (subject ? `${commonName(subject)} of ${mspId}` : mspId)).join(', ');

const COUNTABLE = /(transaction|message|config|update)$/;

/** `{"transaction": 3, "message": 1}` as `3 transactions, 1 message` */
export const kinds = (types: Record<string, number>) =>
  Object.entries(types)
    .map(([type, number]) => (COUNTABLE.test(type) ? counted(number, type) : `${count(number)} ${type}`))
    .join(', ');
