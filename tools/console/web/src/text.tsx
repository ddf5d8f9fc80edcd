// Every string on the page passes through this module, so no view can omit it for text that others have written.
import { type ComponentChild, type ComponentChildren, Fragment, h, options } from 'preact';

const RTL_LETTER =
  /(?=\p{L})(?!\p{Lm})[\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}]/u;

/** Characters that a browser would hide, or that would reorder the text around them. A colour code counts as one. */
const INVISIBLE =
  // biome-ignore lint/suspicious/noControlCharactersInRegex: colour codes start with this character
  /\x1b\[[\d;]*[mK]|(?![\n\t]|\r\n)[\p{Cc}\p{DI}\p{Zl}\p{Zp}\p{NChar}\ufff9-\ufffb]/gu;

/** The positions at which an invisible character is part of the spelling. */
const SPELLING = new RegExp(
  [
    /(?<=\p{ExtPict})[\ufe0e\ufe0f]|(?<=[#*\d])\ufe0f\u20e3/u,
    /(?<=\p{ExtPict}[\ufe0f\p{EMod}]?)\u200d\p{ExtPict}/u,
    // The flag of a region, such as Scotland.
    /(?<=\u{1f3f4}[\u{e0030}-\u{e007a}]{0,6})[\u{e0030}-\u{e007a}]{0,6}\u{e007f}/u,
    /(?<=[\p{sc=Han}\p{sc=Mongolian}])\p{VS}/u,
    // Joiners and word breaks, except in the alphabets that need none.
    /(?<=(?![\p{sc=Latin}\p{sc=Greek}\p{sc=Cyrillic}\p{DI}])\p{L}(?:(?!\p{DI})\p{M}){0,4})(?:\u034f|[\u180e\u200b-\u200d\u2060])/u,
    /[\u200b-\u200d](?![\p{sc=Latin}\p{sc=Greek}\p{sc=Cyrillic}\p{DI}])[\p{L}\p{Mc}]|\u200d[\u094d\u09cd\u0dca]/u,
  ]
    .map(part => part.source)
    .join('|'),
  'uy',
);

/**
 * The positions inside a number, or inside a word of an alphabet that needs no invisible characters. A long run of
 * them could hide such a position.
 */
const INSIDE_WORD =
  /(?<=\p{DI}{4})|(?<=[\p{sc=Latin}\p{sc=Greek}\p{sc=Cyrillic}\p{Nd}][\p{M}\p{DI}]{0,8})\p{DI}{1,8}[\p{sc=Latin}\p{sc=Greek}\p{sc=Cyrillic}\p{Nd}]|(?<=\p{Nd}[.,]?\p{DI}{0,8})\p{DI}{1,8}[.,]?\p{Nd}/uy;

/** Dates, prices and signed numbers in right-to-left languages have direction marks, but need not have letters. */
const LOCALISED_NUMBER = /\p{Sc}|(?!\p{DI})\p{sc=Arabic}|\u200f\/|\u200e[-+%]/u;

const EMPTY_PAIR = /\p{DI}{1,4}[\u202c\u2069]/uy;

/** Maps each character that opens an embedding, an override or an isolate to the one that closes it. */
const CLOSERS: Record<string, string> = {
  '\u202a': '\u202c',
  '\u202b': '\u202c',
  '\u202d': '\u202c',
  '\u202e': '\u202c',
  '\u2066': '\u2069',
  '\u2067': '\u2069',
  '\u2068': '\u2069',
};

/** Returns the invisible characters of a line that could deceive a reader. */
function deceptive(line: string): RegExpExecArray[] {
  const found = [...line.matchAll(INVISIBLE)];
  const isAt = (pattern: RegExp, { index }: RegExpExecArray) => {
    pattern.lastIndex = index;
    return pattern.test(line);
  };
  const hasRtl = RTL_LETTER.test(line);
  const needsMarks = hasRtl || (LOCALISED_NUMBER.test(line) && !/\p{L}/u.test(line.replace(INVISIBLE, '')));
  const harmless = new Set<RegExpExecArray>();
  const open: RegExpExecArray[] = [];
  for (const match of found) {
    const [char] = match;
    const opener = open.at(-1);
    if (CLOSERS[char]) {
      open.push(match);
    } else if (opener && CLOSERS[opener[0]] === char) {
      open.pop();
      const isNeeded = /[\u202a\u2066\u2068]/.test(opener[0]) || (hasRtl && /[\u202b\u2067]/.test(opener[0]));
      const isMisplaced = isAt(EMPTY_PAIR, opener) || isAt(INSIDE_WORD, opener) || isAt(INSIDE_WORD, match);
      if (isNeeded && !isMisplaced) harmless.add(opener).add(match);
    } else if (/[\u061c\u200e\u200f]/.test(char) ? needsMarks && !isAt(INSIDE_WORD, match) : isAt(SPELLING, match)) {
      harmless.add(match);
    }
  }
  return found.filter(match => !harmless.has(match));
}

function label(chars: string): string {
  const codePoint = chars.codePointAt(0)?.toString(16).toUpperCase().padStart(4, '0');
  return chars.startsWith('\x1b[') ? `\\e${chars.slice(1)}` : `U+${codePoint}`;
}

/** Whether the text is a JSON object or array. */
export function isJson(text: string): boolean {
  try {
    return /^\s*[[{]/.test(text) && Boolean(JSON.parse(text));
  } catch {
    return false;
  }
}

// Browsers need quadratic time for the elements of one block, so these three limits keep their number small.

/** Further codes of a text are shown without a highlight. */
const MARKS_MAX = 200;
/** The lines of JSON that share a block. */
const LINES = /(?:[^\n]+\n*|\n+){1,200}/g;
/** Longer JSON inside a JSON string is shown like any other string. */
const NESTED_CHARS_MAX = 4096;

/** The quotes of JSON, and those of JSON inside a JSON string. */
const QUOTE = /("(?<=(?<!\\)(?:\\\\)*"))/;
const INNER_QUOTE = /(\\"(?<=(?<!\\)(?:\\{4})*\\"))/;

/** Characters that could reorder the text around them. */
export const DIRECTED = new RegExp(`${RTL_LETTER.source}|[\\p{sc=Arabic}\\u200f]`, 'u');

/** Converts one text to elements. */
class Layout {
  private marksLeft = MARKS_MAX;

  /** `show` converts the parts that need no mark. */
  constructor(private readonly show: (part: string) => ComponentChild[] = part => [part]) {}

  /** Replaces each deceptive character with its code point. */
  private marked(text: string): ComponentChild[] {
    const parts: ComponentChild[] = [];
    let plain = '';
    for (const line of text.split(/(?<=\n)/)) {
      let end = 0;
      for (const { 0: chars, index } of deceptive(line)) {
        plain += line.slice(end, index);
        end = index + chars.length;
        if (this.marksLeft === 0) {
          plain += label(chars);
          continue;
        }
        this.marksLeft -= 1;
        parts.push(...this.show(plain), h('mark', { dir: 'ltr' }, label(chars)));
        plain = '';
      }
      plain += line.slice(end);
    }
    return [...parts, ...this.show(plain)];
  }

  /** The browser chooses the direction. A list of isolated items reads from the left. */
  prose = (text: string) => (
    <bdi class="prose" dir={/^\P{L}*\u2068/u.test(text) ? 'ltr' : 'auto'}>
      {this.marked(text)}
    </bdi>
  );

  /** JSON reads from the left, and each of its strings has its own direction. The text may be any part of the JSON. */
  json = (text: string) =>
    Array.from(text.matchAll(LINES), ([lines]) =>
      h('bdi', { class: 'json', dir: 'ltr' }, joined(lines.split(QUOTE).flatMap(this.betweenQuotes))),
    );

  private betweenQuotes = (piece: string): ComponentChild[] => {
    const isNested =
      piece.length <= NESTED_CHARS_MAX && DIRECTED.test(piece) && isJson(piece.replace(/\\(["\\])/g, '$1'));
    const pieces = isNested ? piece.split(INNER_QUOTE) : [piece];
    return pieces.flatMap(piece => (DIRECTED.test(piece) ? this.prose(piece) : this.marked(piece)));
  };
}

/** Joins adjacent strings, because each would become a node. */
function joined(parts: ComponentChild[]): ComponentChild[] {
  const result: ComponentChild[] = [];
  for (const part of parts) {
    result.push(typeof part === 'string' && typeof result.at(-1) === 'string' ? result.pop() + part : part);
  }
  return result;
}

/** Shows valid JSON, or a part of it that does not parse alone. */
export const JsonPart = ({ text }: { text: string }) => <>{new Layout().json(text)}</>;

/** The positions after a separator that is not part of a number. Data often has no spaces at which a line could end. */
const SEPARATED = /(?<=[,:;=|&/])(?!(?<=\d.)\d)|(?<=[\d,.]{20},)/;

/** Shows the words of `text` that fit on one line. `startsJson` states that the text is the start of valid JSON. */
export function Line({ text, startsJson }: { text: string; startsJson?: boolean }) {
  const layout = new Layout(part => part.split(SEPARATED).flatMap((word, at) => (at ? [h('wbr', {}), word] : word)));
  return <code class="line">{startsJson || isJson(text) ? layout.json(text) : layout.prose(text)}</code>;
}

function isolated(child: ComponentChildren): ComponentChildren {
  if (typeof child !== 'string' || !(RTL_LETTER.test(child) || child.search(INVISIBLE) >= 0)) return child;
  return isJson(child) ? new Layout().json(child) : new Layout().prose(child);
}

const next = options.vnode;
options.vnode = vnode => {
  const { type, props } = vnode;
  if (type === Fragment || (typeof type === 'string' && type !== 'bdi')) {
    props.children = Array.isArray(props.children) ? props.children.map(isolated) : isolated(props.children);
  }
  next?.(vnode);
};
