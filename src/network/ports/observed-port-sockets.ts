import { addressFromBytes, type IpAddress, readOrEmpty } from "../../core/index.ts";
import { LinuxPortSockets } from "./linux-port-sockets.ts";
import { MemoryPortSockets } from "./memory-port-sockets.ts";
import { formatHostPort, type HostPort } from "./port-binding.ts";
import type { PortProtocol } from "./port-protocol.ts";
import type { OpenedPort } from "./port-sockets.ts";

/** The files in /proc/net that list the sockets of each protocol. */
const socketFiles: readonly (readonly [PortProtocol, file: string])[] = [
  ["tcp", "tcp"],
  ["tcp", "tcp6"],
  ["udp", "udp"],
  ["udp", "udp6"],
];

/** TCP_LISTEN (include/net/tcp_states.h) as it appears in /proc/net/tcp. */
const listening = "0A";

/**
 * A dry-run version of {@link LinuxPortSockets}. It reserves ports only in memory, but detects ports in use
 * by other processes. It misses SCTP sockets and TCP sockets that are bound but not listening.
 */
export class ObservedPortSockets extends MemoryPortSockets {
  readonly #host: LinuxPortSockets;

  /** `own` lists the controller's existing ports. Throws KernelError if the namespace does not exist. */
  constructor(netnsPath: string, own: readonly HostPort[]) {
    super();
    this.#host = new LinuxPortSockets(netnsPath);
    const mine = new Set(own.map(formatHostPort));
    for (const port of this.#host.batch(0, openPorts)) {
      if (mine.has(formatHostPort(port))) continue;
      if (!this.taken.conflicts(port)) this.taken.add(port, "other"); // several sockets may share a port
    }
  }

  override open(hostPort: HostPort, options = { early: false }): OpenedPort {
    return options.early || this.#hasAddress(hostPort.hostAddress)
      ? super.open(hostPort)
      : { kind: "no-address" };
  }

  /** Checks whether the host has an address by briefly binding an ephemeral port on it. */
  #hasAddress(hostAddress: IpAddress): boolean {
    return this.#host.batch(1, () => {
      const opened = this.#host.open({ protocol: "udp", hostAddress, hostPort: 0 });
      if (opened.kind === "open" && opened.fd !== undefined) this.#host.close(opened.fd);
      return opened.kind !== "no-address";
    });
  }
}

function openPorts(): readonly HostPort[] {
  return socketFiles.flatMap(([protocol, file]) =>
    linesOf(file)
      .slice(1)
      .flatMap((line): HostPort[] => {
        // Columns: sl local_address rem_address st ...
        const [, local = "", , state] = line.trim().split(/\s+/);
        if (protocol === "tcp" && state !== listening) return [];
        const [address = "", port = ""] = local.split(":");
        const hostAddress = addressOf(address);
        return hostAddress === undefined
          ? []
          : [{ protocol, hostAddress, hostPort: Number.parseInt(port, 16) }];
      }),
  );
}

/** Parses a /proc/net address, which consists of 32-bit hex words in host byte order. */
function addressOf(hex: string): IpAddress | undefined {
  if (hex.length !== 8 && hex.length !== 32) return undefined;
  const bytes = Buffer.from(hex, "hex");
  return addressFromBytes(bytes.swap32()); // weft runs only on little-endian machines
}

/** Reads the lines of a /proc/net file in this thread's network namespace. Empty if it is missing. */
function linesOf(file: string): readonly string[] {
  return readOrEmpty(`/proc/thread-self/net/${file}`)
    .split("\n")
    .filter((line) => line !== "");
}
