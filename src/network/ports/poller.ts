import { sys } from "../../linux/kernel/index.ts";

/** Called when a descriptor is ready. `events` combines EPOLLIN, EPOLLOUT, EPOLLERR and EPOLLHUP. */
export type OnReady = (events: number) => void;

interface Watch {
  /** Distinguishes this watch from an earlier one that used the same descriptor number. */
  readonly serial: number;
  readonly onReady: OnReady;
}

const maxEvents = 256;

/** A level-triggered epoll(7) wrapper. {@link wait} blocks the thread. */
export class Poller {
  readonly fd = sys.epollCreate();
  readonly #watched = new Map<number, Watch>();
  readonly #events = Buffer.alloc(maxEvents * sys.epollEventBytes);
  readonly #event = Buffer.alloc(sys.epollEventBytes);
  #serial = 0;

  /** Calls `onReady` whenever `fd` is ready for any of `events` or has an error. Throws KernelError. */
  add(fd: number, events: number, onReady: OnReady): void {
    this.#serial = (this.#serial + 1) >>> 0;
    this.#control(sys.EPOLL_CTL_ADD, fd, events, this.#serial);
    this.#watched.set(fd, { serial: this.#serial, onReady });
  }

  /** Changes the events of a watched descriptor. Throws KernelError. */
  change(fd: number, events: number): void {
    const watch = this.#watched.get(fd);
    if (watch !== undefined) this.#control(sys.EPOLL_CTL_MOD, fd, events, watch.serial);
  }

  /** Stops watching `fd`. Does nothing if it is not watched. Throws KernelError. */
  remove(fd: number): void {
    if (this.#watched.delete(fd)) this.#control(sys.EPOLL_CTL_DEL, fd, 0, 0);
  }

  /**
   * Like {@link remove}, but skips the system call. Use only for a descriptor that has no duplicates and is
   * about to be closed, which removes it from the epoll set.
   */
  forget(fd: number): void {
    this.#watched.delete(fd);
  }

  /**
   * Waits up to `timeoutMs` (-1 for no limit) and runs the callbacks of the ready descriptors. Returns the
   * number of events. Throws KernelError.
   */
  wait(timeoutMs: number): number {
    const count = sys.epollWait(this.fd, this.#events, timeoutMs);
    for (let i = 0; i < count; i++) {
      const at = i * sys.epollEventBytes;
      const watch = this.#watched.get(this.#events.readUInt32LE(at + sys.epollDataOffset));
      // An earlier callback may have closed this descriptor, and its number may have been reused.
      if (watch?.serial !== this.#events.readUInt32LE(at + sys.epollDataOffset + 4)) continue;
      watch.onReady(this.#events.readUInt32LE(at));
    }
    return count;
  }

  #control(operation: number, fd: number, events: number, serial: number): void {
    this.#event.writeUInt32LE(events, 0);
    this.#event.writeUInt32LE(fd, sys.epollDataOffset);
    this.#event.writeUInt32LE(serial, sys.epollDataOffset + 4);
    sys.epollControl(this.fd, operation, fd, this.#event);
  }
}
