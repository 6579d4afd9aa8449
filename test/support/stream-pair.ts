import { Duplex } from "node:stream";

/**
 * Returns both ends of an in-memory connection that supports backpressure and half-close. Destroying one end
 * also destroys the other.
 */
export function streamPair(): readonly [Duplex, Duplex] {
  const waiting: [(() => void) | undefined, (() => void) | undefined] = [undefined, undefined];
  const endAt = (own: 0 | 1, other: 0 | 1): Duplex =>
    new Duplex({
      read() {
        const resume = waiting[other];
        waiting[other] = undefined;
        if (resume !== undefined) setImmediate(resume);
      },
      write(chunk, _encoding, done) {
        setImmediate(() => {
          waiting[own] = done;
          if (ends[other].push(chunk) && waiting[own] === done) {
            waiting[own] = undefined;
            done();
          }
        });
      },
      final(done) {
        ends[other].push(null);
        done();
      },
      destroy(error, done) {
        if (!(this.readableEnded && this.writableFinished)) ends[other].destroy();
        done(error);
      },
    });
  const ends = [endAt(0, 1), endAt(1, 0)] as const;
  return ends;
}
