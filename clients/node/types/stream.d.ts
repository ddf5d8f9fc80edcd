/**
 * A request without a response.
 */
export type Pending = {
    size: number;
    resolve: (answer: Answer | Promise<Answer>) => void;
};
/** @typedef {{ size: number, resolve: (answer: Answer | Promise<Answer>) => void }} Pending A request without a response. */
export class SharedStream {
    /**
     * @param {import('@grpc/grpc-js').ClientDuplexStream<Buffer, Buffer>} call
     * @param {(error: unknown, isLargest: boolean) => Answer} failure The result of a request without a response.
     */
    constructor(call: import("@grpc/grpc-js").ClientDuplexStream<Buffer, Buffer>, failure: (error: unknown, isLargest: boolean) => Answer);
    isOpen: boolean;
    /**
     * @param {Buffer} request
     * @returns {Promise<Answer>}
     */
    send(request: Buffer): Promise<Answer>;
    #private;
}
/** The result of a request that the orderer has not ordered, because it followed a rejected one. */
export const UNREAD: Answer;
import { Answer } from "./statuses.js";
