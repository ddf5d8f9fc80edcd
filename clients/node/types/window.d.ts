export { PROOFS_MAX };
export { Permits };
export { Window };
export { shared };
/** Each proof reads blocks. By default, a Fabric orderer has 100 such streams for all its peers and clients. */
declare const PROOFS_MAX = 16;
/** Runs calls in the order of their arrival. */
declare class Window {
    #private;
    constructor(countMax?: number);
    /**
     * Waits for the result until the deadline. Once started, the work keeps its place in the window until it ends.
     * @template Result
     * @param {import('./deadline.js').Deadline} deadline
     * @param {() => Promise<Result>} work
     * @returns {Promise<Result>}
     */
    run<Result>(deadline: import('./deadline.js').Deadline, work: () => Promise<Result>, size?: number): Promise<Result>;
}
/** A fair semaphore whose limit can change. */
declare class Permits {
    #private;
    /** @param {number} limit */
    constructor(limit: number);
    get isExhausted(): boolean;
    /** @returns {Promise<void> | undefined} */
    acquire(): Promise<void> | undefined;
    release(): void;
    /** @param {number} limit */
    setLimit(limit: number): void;
}
/**
 * Returns a function whose concurrent callers share one run of `work`.
 * @param {() => Promise<void>} work
 */
declare function shared(work: () => Promise<void>): () => Promise<void>;
