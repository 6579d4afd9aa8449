import { sys } from "../../linux/kernel/index.ts";

/** The default per-process file descriptor limit (fs.nr_open). Higher descriptors are not tracked. */
const maxFds = 1 << 20;

/** Allocates the shared memory for an empty ledger. */
export function newLedgerMemory(): SharedArrayBuffer {
  return new SharedArrayBuffer(maxFds / 8);
}

/**
 * Tracks a worker thread's file descriptors in memory shared with its parent. Descriptors belong to the
 * process and stay open if the thread crashes, so the parent uses the ledger to close them.
 */
export class DescriptorLedger {
  readonly #bits: Int32Array;

  /** `memory` comes from {@link newLedgerMemory}. */
  constructor(memory: SharedArrayBuffer) {
    this.#bits = new Int32Array(memory);
  }

  /** Records a newly opened descriptor and returns it. */
  own(fd: number): number {
    if (fd < maxFds) Atomics.or(this.#bits, fd >> 5, 1 << (fd & 31));
    return fd;
  }

  /** Closes a recorded descriptor. Throws KernelError. */
  close(fd: number): void {
    // Clear the bit before closing, so that a crash between the two steps only leaks the descriptor. In the
    // reverse order, the parent might close a descriptor number that another thread has already reused.
    if (fd < maxFds) Atomics.and(this.#bits, fd >> 5, ~(1 << (fd & 31)));
    sys.close(fd);
  }

  /** Closes all recorded descriptors. */
  closeAll(): void {
    for (const [word, bits] of this.#bits.entries()) {
      if (bits === 0) continue;
      for (let bit = 0; bit < 32; bit++) if (bits & (1 << bit)) this.close(word * 32 + bit);
    }
  }
}
