/** Passes `patience` after `start`, which progress advances. A patience of 0 allows one whole attempt. */
export class Deadline {
    /**
     * @param {number} patience
     * @param {() => number} progressAt Returns the time of the last progress in work that all calls may need.
     */
    constructor(patience: number, progressAt?: () => number);
    start: number;
    /** Whether it is too late for another attempt. */
    hasPassed(): boolean;
    /**
     * Repeats `attempt` while it rejects with UnavailableError.
     * @template Result
     * @param {() => Promise<Result>} attempt
     */
    retry<Result>(attempt: () => Promise<Result>): Promise<Result>;
    /**
     * Waits for a result. Rejects with the last attempt's error if no time is left.
     * @template Result
     * @param {Promise<Result>} result
     * @returns {Promise<Result>}
     */
    wait<Result>(result: Promise<Result>, progressAt?: () => number): Promise<Result>;
    #private;
}
/** Polling interval. */
export const PAUSE: 200;
