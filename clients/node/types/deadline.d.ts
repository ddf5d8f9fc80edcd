export { Deadline };
export { PAUSE };
export { PendingError };
export { logFailure };
export { watchEventLoop };
import { UnavailableError } from './errors.js';
/** Polling interval. */
declare const PAUSE = 200;
/** A search has not found the transaction yet. That is normal for a plain copy, so it is not logged. */
declare class PendingError extends UnavailableError {
}
/**
 * Reports the first failure of a call, which would otherwise be silent until its timeout.
 * @param {UnavailableError} error @param {number} patience
 */
declare function logFailure(error: UnavailableError, patience: number): void;
/** Returns a function that gives advice if the event loop has since had almost no time to wait for a response. */
declare function watchEventLoop(): () => "this process's event loop was blocked or overloaded: move long computations to a worker" | undefined;
/** Passes `patience` after `start`, which progress advances. A patience of 0 allows one whole attempt. */
declare class Deadline {
    #private;
    start: number;
    /**
     * @param {number} patience
     * @param {() => number} progressAt Returns the time of the last progress in work that all calls may need.
     */
    constructor(patience: number, progressAt?: () => number);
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
}
