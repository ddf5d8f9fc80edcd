export { Call };
export { UndecidedError };
import { AbortError, ClientError, UnknownOutcomeError } from './errors.js';
export type SignedTransaction = import('./transaction.js').SignedTransaction;
/** @typedef {import('./transaction.js').SignedTransaction} SignedTransaction */
/** Further attempts cannot decide the outcome. The caller gets an UnknownOutcomeError. */
declare class UndecidedError extends ClientError {
}
declare class Call {
    #private;
    isPresigned: boolean;
    deadline: import("./deadline.js").Deadline;
    /** Whether a quorum has refused the last copies under a config that also excludes pending ones. */
    isRefusedByConfig: boolean;
    /** Whether the blocks up to that config lack the transaction too. */
    isRuledOut: boolean;
    /**
     * @param {SignedTransaction | (() => SignedTransaction)} source A function signs on first use, so that a burst of
     * calls does not block the event loop.
     * @param {import('./deadline.js').Deadline} deadline
     * @param {AbortSignal} [signal]
     */
    constructor(source: SignedTransaction | (() => SignedTransaction), deadline: import('./deadline.js').Deadline, signal?: AbortSignal);
    /** @returns {SignedTransaction} */
    get transaction(): SignedTransaction;
    /** Also counts the copies that a faulty orderer may have kept. */
    get mayBeOrdered(): boolean;
    /** Replaces a refused transaction. */
    signAgain(): void;
    /**
     * Returns the result of `work`, or rejects as soon as the signal is aborted. Nothing is sent afterwards.
     * @template Result
     * @param {() => Promise<Result>} work
     * @returns {Promise<Result>}
     */
    run<Result>(work: () => Promise<Result>): Promise<Result>;
    /** Ends the work for a call that was aborted or has timed out. */
    check(): void;
}
