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

/** Replaces each deceptive character with its highlighted code point. */
function marked(text: string): ComponentChild[] {
  return text.split(/(?<=\n)/).flatMap(line => {
    let end = 0;
    const parts = deceptive(line).flatMap(({ 0: chars, index }) => {
      const before = line.slice(end, index);
      end = index + chars.length;
      return [before, h('mark', { dir: 'ltr' }, label(chars))];
    });
    return [...parts, line.slice(end)];
  });
}

const needsIsolation = (text: string) => RTL_LETTER.test(text) || text.search(INVISIBLE) >= 0;

/** A list of isolated items reads from the left. */
const prose = (text: string) => (
  <bdi class="prose" dir={/^\P{L}*\u2068/u.test(text) ? 'ltr' : 'auto'}>
    {marked(text)}
  </bdi>
);

/** Gives text its own direction. JSON reads from the left, and each of its strings has its own direction. */
function isolated(child: ComponentChildren): ComponentChildren {
  if (typeof child !== 'string' || !needsIsolation(child)) return child;
  if (!/^\s*[[{][\s[{\d.,]*"|\w\\?":/.test(child)) return prose(child);
  const pieces = child.split(/((?<!\\)"|(?<=\\)"(?=\s*[:,\]}])|(?<=[:,[{]\s?\\)")/);
  return <bdi dir="ltr">{pieces.map(piece => (needsIsolation(piece) ? prose(piece) : piece))}</bdi>;
}

const next = options.vnode;
options.vnode = vnode => {
  const { type, props } = vnode;
  if (type === Fragment || (typeof type === 'string' && type !== 'bdi')) {
    props.children = Array.isArray(props.children) ? props.children.map(isolated) : isolated(props.children);
  }
  next?.(vnode);
};
