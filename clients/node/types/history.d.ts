export { History };
export { SEARCH_TIME_MAX };
export type Block = import('./messages.js').Block;
export type Gap = {
    first: number;
    last: number;
};
/** Milliseconds for which a search counts as progress without a verified block. */
declare const SEARCH_TIME_MAX = 180000;
/** The unverified config blocks from `first` to `last`, in ascending order. */
declare class History {
    #private;
    /**
     * @param {number} first @param {number} last
     * @param {(number: number, isOptional: boolean) => Promise<Block>} fetch Resolves to a header, or to a whole config
     *   block. An optional response has a size limit.
     * @param {() => void} onSearch Is called after each round trip of the search.
     */
    constructor(first: number, last: number, fetch: (number: number, isOptional: boolean) => Promise<Block>, onSearch: () => void);
    /** @returns {AsyncGenerator<Block, void>} */
    [Symbol.asyncIterator](): AsyncGenerator<Block, void>;
}
