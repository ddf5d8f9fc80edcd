// The console may be served below any path prefix, so all URLs derive from the URL of this script.
import type { Found } from './api';

const SCRIPT = import.meta.url;

/** Path of the console's root, without a trailing slash. */
const ROOT = import.meta.env.DEV ? '' : new URL('.', SCRIPT).pathname.slice(0, -1);

/** The channel that the URL names. Without one, the server uses the channel of its connection file. */
const CHANNEL = /^\/channels\/([^/]+)/.exec(location.pathname.slice(ROOT.length))?.[1];

export const ICON = `${ROOT}/icon.svg`;
export const CHANNEL_LIST = `${ROOT}/api/channels`;

export const channelUrl = (name: string) => `${ROOT}/channels/${encodeURIComponent(name)}/`;

/** URL of a view of the current channel, such as `/config`. */
export const viewUrl = (path: string) => `${ROOT}${CHANNEL ? `/channels/${CHANNEL}` : ''}${path}`;

export const searchUrl = (text: string, from: number) =>
  viewUrl(`/search?${new URLSearchParams({ text, from: String(from) })}`);

export const foundUrl = ({ block, envelope }: Found) =>
  viewUrl(`/blocks/${block}${envelope === null ? '' : `/envelopes/${envelope}`}`);

/** Whether the text starts like a date. The server decides whether it is one. */
export const isDate = (text: string) => /^\d{4}-\d\d-\d\d/.test(text);

/** URL that looks up a block number, a date or an ID. Block numbers are displayed with commas, so pasted ones may contain them. */
export const lookupUrl = (text: string) =>
  apiUrl(`/find?${new URLSearchParams({ text: isDate(text) ? text : text.replace(/[\s,]/g, '') })}`);

/** URL of an API route for the current channel, such as `/blocks?count=5`. */
export function apiUrl(path: string): string {
  const url = `${ROOT}/api${path}`;
  return CHANNEL ? `${url}${path.includes('?') ? '&' : '?'}channel=${CHANNEL}` : url;
}

/** Reads a block number or an index from a part of a URL. */
export const numberIn = (text: string | undefined) => (/^\d{1,15}$/.test(text ?? '') ? Number(text) : undefined);
