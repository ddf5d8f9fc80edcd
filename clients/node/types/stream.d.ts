export { BROADCAST };
export { Stream };
import grpc = require('@grpc/grpc-js');
declare const BROADCAST = "/orderer.AtomicBroadcast/Broadcast";
/** Uses gRPC's call directly, because the wrapping in a Node.js stream costs more than a request. */
declare class Stream {
    #private;
    /** Whether the stream takes another request. */
    isOpen: boolean;
    /**
     * @param {grpc.Client} client
     * @param {{ onStart: () => void, onEnd: () => void }} events A stream starts with the orderer's headers.
     */
    constructor(client: grpc.Client, { onStart, onEnd }: {
        onStart: () => void;
        onEnd: () => void;
    });
    /**
     * Returns the response. Rejects with gRPC's status, or with a RangeError if the stream ends normally without one.
     * @param {Buffer} request @param {number} timeout
     * @returns {Promise<Buffer>}
     */
    send(request: Buffer, timeout: number): Promise<Buffer>;
    /** Ends an idle stream unless it may carry this request. @param {Buffer} request */
    endIfFull(request: Buffer): void;
    /** Call this after each `send`. @param {boolean} mayReuse */
    release(mayReuse: boolean): void;
    cancel(code?: grpc.status, details?: string): void;
}
