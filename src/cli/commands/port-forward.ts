import { createServer, isIP, type Server, type Socket } from "node:net";
import type { Command } from "commander";
import { isWeftError, messageOf, parseAddress, resetSocket, splice, systemCodeOf } from "../../core/index.ts";
import { ForwardTarget } from "../foreground/forward-target.ts";
import { addressOf, hostPortOf, listenOn } from "../foreground/local-server.ts";
import { SignalForwarder } from "../foreground/signal-forwarder.ts";
import type { CliContext } from "../framework/context.ts";
import { UsageError } from "../messages/failures.ts";

/** A parsed `weft port-forward` argument. */
interface Forward {
  /** Listen address. Undefined means both 127.0.0.1 and ::1. */
  readonly address: string | undefined;
  /** 0 picks a free port. */
  readonly localPort: number;
  readonly target: string;
  readonly port: number;
}

export function portForwardCommand(command: Command, context: CliContext): void {
  command
    .usage("[ADDRESS:]LOCALPORT:TARGET:PORT…")
    .argument("<forward...>", "TARGET is a service, task or container")
    .addHelpText("after", examples)
    .action((args: readonly string[]) => forwardPorts(context, parseForwards(args)));
}

const examples = `
Examples:
  weft port-forward 5432:shop_db:5432
  weft port-forward 0:web.2:80 0.0.0.0:9090:metrics:9090

Listens on 127.0.0.1 and ::1 unless you specify an address. Use local port 0 to pick a free port.
The target can be on any node and is reachable even if it only listens on loopback. For a service,
weft picks one task and switches to another if it stops. Only TCP is supported.
Press Ctrl-C to stop.`;

function parseForwards(args: readonly string[]): readonly Forward[] {
  const forwards = args.map(parseForward);
  for (const forward of forwards)
    if (forwards.some((other) => other !== forward && conflicts(forward, other)))
      throw new UsageError(
        `local port ${forward.localPort} is specified more than once. Use a different port for each forward`,
      );
  return forwards;
}

/** Whether two forwards use the same address and port. Checked early for a clearer error than EADDRINUSE. */
function conflicts(one: Forward, other: Forward): boolean {
  if (one.localPort === 0 || one.localPort !== other.localPort) return false;
  const taken = localAddressesOf(one);
  return localAddressesOf(other).some(
    (address) => taken.includes(address) || taken.includes(isIP(address) === 4 ? "0.0.0.0" : "::"),
  );
}

/** Returns the listen addresses in canonical form, preserving an IPv6 zone such as `%eth0`. */
function localAddressesOf({ address }: Forward): readonly string[] {
  return address === undefined ? ["127.0.0.1", "::1"] : [address.replace(/^[^%]+/, parseAddress)];
}

function parseForward(text: string): Forward {
  const [, ipv6, ipv4, local, target, remote] =
    /^(?:\[(.+)\]:|([^:]+):)?(\d+):([^:]+):(\d+)(?:\/tcp)?$/.exec(text) ?? [];
  const [address, localPort, port] = [ipv6 ?? ipv4, Number(local), Number(remote)];
  const invalid = (advice: string) => new UsageError(`invalid forward ${JSON.stringify(text)}: ${advice}`);
  if (text.endsWith("/udp")) throw invalid("only TCP can be forwarded");
  if (target === undefined) throw invalid("expected [ADDRESS:]LOCALPORT:TARGET:PORT, such as 5432:db:5432");
  if (localPort > 65_535 || port < 1 || port > 65_535) throw invalid("port must be between 1 and 65535");
  if (address !== undefined && address !== "localhost" && isIP(address) === 0)
    throw invalid(`${address} is not an IP address`);
  return { address: address === "localhost" ? undefined : address, localPort, target, port };
}

/** Forwards ports until interrupted by a signal. If any forward fails to start, all are closed. */
async function forwardPorts(context: CliContext, forwards: readonly Forward[]): Promise<void> {
  const targets = new Map<string, ForwardTarget>();
  const servers: Server[] = [];
  try {
    const lines: string[] = [];
    for (const forward of forwards) {
      const target = targets.getOrInsertComputed(
        forward.target,
        () => new ForwardTarget(context, forward.target),
      );
      const peer = await target.open();
      const listeners = await listen(
        forward,
        (socket) => void forwardConnection(context, socket, target, forward.port),
      );
      servers.push(...listeners.map((server) => server.on("error", (error) => context.printError(error))));
      lines.push(
        `Forwarding ${listeners.map(hostPortOf).join(" and ")} to port ${forward.port} of ${peer}\n`,
      );
    }
    using signals = new SignalForwarder();
    const signaled = new Promise((resolve) => signals.forwardTo(resolve));
    await context.print(lines.join(""));
    await Promise.race([signaled, context.daemon.untilDisconnected()]);
  } finally {
    for (const server of servers) server.close();
    for (const target of targets.values()) target.close();
  }
}

async function forwardConnection(context: CliContext, socket: Socket, target: ForwardTarget, port: number) {
  socket.on("error", () => {}); // `close` follows
  try {
    const stream = await target.connect(port);
    splice(socket, stream, () => {
      if (!stream.destroyed) target.recordReset();
      stream.destroy(new Error("connection lost"));
      resetSocket(socket);
    });
  } catch (error) {
    if (!isWeftError(error, "ABORTED"))
      await context.printError(`cannot forward a connection: ${messageOf(error)}`);
    resetSocket(socket);
  }
}

/** Opens a forward's listeners. On failure, closes them and throws ExitError. */
async function listen(forward: Forward, onConnection: (socket: Socket) => void): Promise<Server[]> {
  const { address, localPort } = forward;
  const listenAt = (host: string, port: number) =>
    listenOn(createServer({ allowHalfOpen: true, noDelay: true }, onConnection), host, port);
  if (address !== undefined) return [await listenAt(address, localPort)];
  const first = await listenAt("127.0.0.1", localPort);
  try {
    return [first, await listenAt("::1", addressOf(first).port)];
  } catch (error) {
    // Missing IPv6 is fine, but a port conflict is not: the other process would get connections to
    // `localhost`.
    const cause = error instanceof Error ? error.cause : undefined;
    if (systemCodeOf(cause) !== "EADDRINUSE") return [first];
    first.close();
    if (localPort === 0) return listen(forward, onConnection); // the ephemeral port was only free on IPv4
    throw error;
  }
}
