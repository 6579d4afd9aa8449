import { readFileSync } from "node:fs";
import { addressFromBytes, type IpAddress } from "../core/index.ts";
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

/** TCP_LISTEN (include/net/tcp_states.h) as the files show it. */
const listening = "0A";

/**
 * Simulates {@link LinuxPortSockets} for dry runs: it reserves ports only in memory, but knows which ports other
 * programs use now. It does not see TCP sockets that are bound but do not listen, nor SCTP sockets.
 */
export class ObservedPortSockets extends MemoryPortSockets {
  readonly #host: LinuxPortSockets;

  /**
   * `own` are the ports that the controller has reserved itself. Throws KernelError if the network namespace does not
   * exist.
   */
  constructor(netnsPath: string, own: readonly HostPort[]) {
    super();
    this.#host = new LinuxPortSockets(netnsPath);
    const mine = new Set(own.map(formatHostPort));
    for (const port of this.#host.batch(0, openPorts)) {
      if (mine.has(formatHostPort(port))) continue;
      try {
        this.occupy(port);
      } catch {
        // Several sockets may share a port.
      }
    }
  }

  override open(hostPort: HostPort, options = { early: false }): OpenedPort {
    return options.early || this.#hasAddress(hostPort.hostAddress)
      ? super.open(hostPort, options)
      : { kind: "no-address" };
  }

  /** Asks the kernel by a socket on any free port, which is closed at once. */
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

/** Parses an address of /proc/net: hexadecimal words of 32 bits in the machine's byte order. */
function addressOf(hex: string): IpAddress | undefined {
  if (hex.length !== 8 && hex.length !== 32) return undefined;
  const bytes = Buffer.from(hex, "hex");
  return addressFromBytes(bytes.swap32()); // weft runs only on little-endian machines
}

/**
 * Returns the lines of a file in the /proc/net of this thread's network namespace. Returns none if the kernel has no
 * such file.
 */
function linesOf(file: string): readonly string[] {
  try {
    return readFileSync(`/proc/thread-self/net/${file}`, "utf8")
      .split("\n")
      .filter((line) => line !== "");
  } catch {
    return []; // the kernel lacks the protocol, such as SCTP or IPv6
  }
}
