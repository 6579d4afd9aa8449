import { inNetnsAt } from "../../../src/linux/kernel/netns.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import { drainSocket } from "./raw-link.ts";

/** The IPPROTO_* numbers to capture. */
const protocols = [
  { domain: sys.AF_INET, numbers: [1, 6, 17] },
  { domain: sys.AF_INET6, numbers: [58, 6, 17] },
] as const;

/**
 * Captures every UDP, TCP and ICMP packet that passes a namespace's firewall and is delivered locally,
 * whether or not a process is listening on its port.
 */
export class RawHost {
  readonly #fds: readonly number[];

  private constructor(fds: readonly number[]) {
    this.#fds = fds;
  }

  /** Starts capturing in the namespace at `netns`. Throws KernelError. */
  static open(netns: string): RawHost {
    const fds: number[] = [];
    try {
      inNetnsAt(netns, () => {
        for (const { domain, numbers } of protocols)
          for (const number of numbers) fds.push(sys.socket(domain, sys.SOCK_RAW, number));
      });
      for (const fd of fds) sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_RCVBUFFORCE, 8 << 20);
    } catch (error) {
      for (const fd of fds) sys.close(fd);
      throw error;
    }
    return new RawHost(fds);
  }

  /** Returns the packets captured since the last call. Only IPv4 packets include the IP header. */
  drain(): readonly Buffer[] {
    return this.#fds.flatMap((fd) => drainSocket(fd, "raw socket"));
  }

  close(): void {
    for (const fd of this.#fds) sys.close(fd);
  }
}
