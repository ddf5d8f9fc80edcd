export { Window };
export { shared };
/** Runs calls in the order of their arrival. */
declare class Window {
    #private;
    /**
     * Waits for the result until the deadline. Once started, the work keeps its place in the window until it ends.
     * @template Result
     * @param {import('./deadline.js').Deadline} deadline
     * @param {() => Promise<Result>} work
     * @returns {Promise<Result>}
     */
    run<Result>(deadline: import('./deadline.js').Deadline, work: () => Promise<Result>, size?: number): Promise<Result>;
}
/**
 * Returns a function whose concurrent callers share one run of `work`.
 * @param {() => Promise<void>} work
 */
declare function shared(work: () => Promise<void>): () => Promise<void>;
