import { type Command, InvalidArgumentError } from "commander";
import type { InboundTraceRequest, Trace, TraceHop, TraceRequest } from "../../api/index.ts";
import { parseDuration } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import type { OutputLine } from "../messages/color.ts";
import { ExitError, UsageError } from "../messages/failures.ts";
import { printable } from "../messages/printable.ts";
import { addFormatOption, objectRenderer } from "../text/template.ts";
import { isOutsideClient, traceOutsideClient } from "./trace-inbound.ts";

interface TraceOptions {
  readonly size?: number;
  readonly ipv6?: boolean;
  readonly insecure?: boolean;
  readonly verbose?: boolean;
  readonly wait?: number;
  readonly format?: string;
}

const help = `
FROM is a container (any engine), service, task or node. TO is an internal or external name or address.
With a port, the probe is a real TCP connection or UDP datagram. Without one, it is a ping.
No application data is sent to TO unless it is an http:// or https:// URL.
Exits with code 0 if the connection works and FROM's own attempts aren't failing.

Without TO, weft checks every replica of FROM: its state, its log, and failed connections from and to it.
If FROM serves HTTP, each replica gets one GET request, and one more goes through Traefik if that routes to it.
To choose the request or prevent it, give the container the label weft.http=PORT[/PATH] or weft.http=none.
Exits with code 0 only if weft could observe FROM and found nothing wrong.

Given only a URL, the node requests it, and follows a failure to the service behind it.

To debug a published port, give the client's IP address as FROM, or "outside" if you don't know it.
weft then sends nothing from there: it waits for you to connect, and follows that connection.

Examples:
  weft trace web
  weft trace https://shop.example.com/cart
  weft trace web db:5432
  weft trace web http://api/health
  weft trace web 1.1.1.1:53/udp
  weft trace outside 8080
  weft trace 203.0.113.7 https://example.com
  weft trace node1 [fd00::2]:8080 `;

export function traceCommand(command: Command, context: CliContext): void {
  addFormatOption(command, "--format <format>")
    .argument("<from>", "Source of the probe, or a URL")
    .argument("[to]", "TO[:PORT][/udp], or a URL (default: check FROM as a whole)")
    .option("--size <bytes>", "Size of the large probes (default: the MTU)", parseSize)
    .option(
      "--wait <duration>",
      "How long to wait for an outside client (default: 60s), or without TO, for FROM to fail",
      parseWait,
    )
    .option("-6, --ipv6", "Resolve the target to an IPv6 address")
    .option("-k, --insecure", "Skip TLS certificate verification")
    .option("-v, --verbose", "Show the whole path, every check and all matching firewall rules")
    .addHelpText("after", help)
    .action(async (From: string, to: string | undefined, options: TraceOptions) => {
      const { format } = options;
      const render = objectRenderer<Trace>(format, () => "");
      const trace = isOutsideClient(From)
        ? await traceOutsideClient(context, inboundRequest(From, to, options))
        : await context.client.trace(probeRequest(From, to, options));
      if (format === undefined) await context.printLines(traceLines(trace, options.verbose === true));
      else await context.print(render(trace));
      if (!trace.Reachable) throw new ExitError(1);
    });
}

function probeRequest(From: string, to: string | undefined, options: TraceOptions): TraceRequest {
  const { size, ipv6, insecure, verbose, wait } = options;
  if (to === undefined && From.includes("://")) return probeRequest("", From, options);
  const request = { From, IPv6: ipv6 === true, Verbose: verbose === true };
  if (to === undefined)
    return { ...request, Protocol: "tcp", ...(wait !== undefined && { WaitSeconds: wait }) };
  const target = to.includes("://") ? parseUrl(to, insecure === true) : parseTarget(to);
  return { ...request, ...target, ...(size !== undefined && { Size: size }) };
}

/** For an outside client, the target must have a port, and the host is optional. Throws UsageError. */
function inboundRequest(
  from: string,
  to: string | undefined,
  { wait = 60, insecure, verbose }: TraceOptions,
): InboundTraceRequest {
  if (to === undefined)
    throw new UsageError(`specify the port that the client connects to, as in weft trace ${from} 443`);
  const [, barePort] = /^:?(\d+(\/\w+)?)$/.exec(to) ?? [];
  if (/^\d+:\d+$/.test(to))
    throw new UsageError(`specify only the published port, such as ${to.replace(/:.*/, "")}`);
  const { To, Port, ...rest } = to.includes("://")
    ? parseUrl(to, insecure === true)
    : parseTarget(barePort ? `node:${barePort}` : to);
  if (Port === undefined)
    throw new UsageError(`specify the port that the client connects to, such as ${to}:443`);
  return {
    ...(from !== "outside" && { Client: from }),
    ...(barePort === undefined && { To }),
    ...{ Port, ...rest, WaitSeconds: wait, Verbose: verbose === true },
  };
}

/** Parses HOST[:PORT[/PROTOCOL]]. An IPv6 address with a port needs brackets. Throws UsageError. */
export function parseTarget(text: string): Pick<TraceRequest, "To" | "Port" | "Protocol"> {
  const [, bracketed, plain, digits, protocol] =
    /^(?:\[([\da-f:.]+)\]|([^\s:/[\]]+|[\da-f]*:[\da-f]*:[\da-f:.]*))(?::(\d{1,5})(?:\/(tcp|udp))?)?$/i.exec(
      text,
    ) ?? [];
  const [To, Port] = [bracketed ?? plain, digits === undefined ? undefined : Number(digits)];
  if (To === undefined || Port === 0 || (Port ?? 0) > 65_535)
    throw new UsageError(
      `invalid target ${text}: expected a value such as db, db:5432, 10.0.0.5:53/udp or [fd00::5]:80`,
    );
  return {
    To,
    ...(Port !== undefined && { Port }),
    Protocol: protocol?.toLowerCase() === "udp" ? "udp" : "tcp",
  };
}

/** The default ports of the URL schemes that applications commonly use, other than HTTP. */
const defaultPorts: Readonly<Record<string, number>> = {
  "amqp:": 5672,
  "mongodb:": 27_017,
  "mysql:": 3306,
  "postgres:": 5432,
  "postgresql:": 5432,
  "redis:": 6379,
};

/** Parses a URL. For a scheme other than HTTP or HTTPS, only its host and port are used. Throws UsageError. */
export function parseUrl(
  text: string,
  Insecure: boolean,
): Pick<TraceRequest, "To" | "Port" | "Protocol" | "Http"> {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const isHttp = url?.protocol === "http:" || url?.protocol === "https:";
  const port = url?.port || defaultPorts[url?.protocol ?? ""];
  if (url !== undefined && !isHttp && port !== undefined) return parseTarget(`${url.hostname}:${port}`);
  if (url === undefined || !isHttp || url.username + url.password !== "")
    throw new UsageError(
      "invalid URL: expected an http:// or https:// URL without credentials, or one with a port",
    );
  const TLS = url.protocol === "https:";
  return {
    ...parseTarget(`${url.hostname}:${url.port || (TLS ? 443 : 80)}`),
    Http: { Path: url.pathname + url.search, TLS, Insecure },
  };
}

function parseSize(text: string): number {
  if (/^\d+$/.test(text) && Number(text) >= 100 && Number(text) <= 65_000) return Number(text);
  throw new InvalidArgumentError("Must be between 100 and 65000 bytes.");
}

/** Returns the duration in seconds. */
function parseWait(text: string): number {
  const seconds = Math.ceil((parseDuration(text) ?? 0) / 1000);
  if (seconds >= 1 && seconds <= 600) return seconds;
  throw new InvalidArgumentError("Must be a duration between 1s and 10m.");
}

const failureSteps: readonly TraceHop["Step"][] = ["dropped", "lost", "not seen"];

/** The answer comes last, so it stays on the screen. A path that loses no packet is shown only if `isVerbose`. */
function traceLines(trace: Trace, isVerbose: boolean): readonly OutputLine[] {
  const Hops = isVerbose || trace.Hops.some(({ Step }) => failureSteps.includes(Step)) ? trace.Hops : [];
  const { Reachable, Verdict, Advice, OtherFindings, Verified = [], Unverified = [], Timings = {} } = trace;
  const timings = Object.entries(Timings).map(
    ([phase, ms]) => `${phase.replace("FirstByte", "First byte")} ${ms?.toFixed(1)} ms`,
  );
  const notes: readonly OutputLine[] = [
    ...(timings.length === 0 ? [] : [{ text: `Timing: ${timings.join(", ")}` }]),
    ...(isVerbose ? Verified : []).map((text) => ({ text: `Verified: ${text}` })),
    ...Unverified.map((text): OutputLine => ({ text: `Unverified: ${text}`, level: "warning" })),
    ...OtherFindings.map((text) => ({ text: `Also found: ${text}` })),
  ];
  const width = Math.max(0, ...Hops.map(({ Namespace }) => printable(Namespace).length));
  const hops = Hops.flatMap(({ Namespace, Direction, Step, Text, Rules }, at): OutputLine[] => {
    const isFailure = failureSteps.includes(Step);
    const text = `${printable(Namespace).padEnd(width)}  ${(isFailure ? Step.toUpperCase() : Step).padEnd(8)}  ${Text}`;
    return [
      ...(Direction === "return" && Hops[at - 1]?.Direction === "forward"
        ? [{ text: "" }, { text: "Return path:" }]
        : []),
      ...Rules.map((rule) => ({ text: `${" ".repeat(width + 2)}rule      ${rule}` })),
      { text, level: isFailure ? "problem" : undefined },
    ];
  });
  return [
    ...[hops, notes].flatMap((section) => (section.length === 0 ? [] : [...section, { text: "" }])),
    { text: Verdict, level: Reachable ? "ok" : "problem" },
    ...(Advice === "" ? [] : Advice.split("\n", 4).map((text) => ({ text }))),
  ];
}
