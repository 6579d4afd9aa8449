import { shellQuote } from "../../core/index.ts";
import { UsageError } from "../messages/failures.ts";

/** The address of a remote daemon reached over SSH. */
export interface SshAddress {
  /** A hostname, an IP address (IPv6 without brackets), or a `Host` alias from the SSH config. */
  readonly host: string;
  /** The user and port default to the SSH config. */
  readonly user: string | undefined;
  readonly port: number | undefined;
  /** The daemon's remote socket path, if not the default. */
  readonly socket: string | undefined;
  /** Whether to run the remote weft with `sudo -n`. */
  readonly usesSudo: boolean;
}

// SSH passes the user and host to a ProxyCommand shell, so allow only safe characters and no leading "-".
const addressPattern =
  /^ssh:\/\/(?:(?<user>\w[\w.@-]*)@)?(?:(?<name>\w[\w.-]*)|\[(?<ipv6>[\da-f:.]+)\])(?::(?<port>\d{1,5}))?(?<socket>\/[\w./-]*)?(?<sudo>\?sudo)?$/i;

/** Parses `ssh://[USER@]HOST[:PORT][/SOCKET][?sudo]`. Throws UsageError. */
export function parseSshAddress(text: string): SshAddress {
  const { user, name, ipv6, port, socket, sudo } = addressPattern.exec(text)?.groups ?? {};
  const host = name ?? ipv6;
  const number = port === undefined ? undefined : Number(port);
  if (/^ssh:\/\/[^@/]*:[^@/]*@/.test(text))
    throw new UsageError("SSH addresses cannot include a password. Omit it and ssh will prompt you");
  if (host === undefined || number === 0 || (number ?? 0) > 65_535)
    throw new UsageError(
      `invalid address ${JSON.stringify(text)}: expected ssh://[USER@]HOST[:PORT] (enclose IPv6 addresses in brackets)`,
    );
  return {
    host,
    user,
    port: number,
    socket: socket === "/" ? undefined : socket,
    usesSudo: sudo !== undefined,
  };
}

/** The inverse of {@link parseSshAddress}. */
export function sshAddressText({ host, user, port, socket = "", usesSudo }: SshAddress): string {
  const name = host.includes(":") ? `[${host}]` : host;
  return `ssh://${user ? `${user}@` : ""}${name}${port ? `:${port}` : ""}${socket}${usesSudo ? "?sudo" : ""}`;
}

/** Returns the `[USER@]HOST` argument for ssh. */
export function destinationOf({ host, user }: SshAddress): string {
  return user === undefined ? host : `${user}@${host}`;
}

/** Returns the `-p PORT` arguments for ssh, if a port is set. */
export function portOptionOf({ port }: SshAddress): readonly string[] {
  return port === undefined ? [] : ["-p", String(port)];
}

/** Formats an ssh command that the user can paste to run `args` on the host. */
export function sshLine(address: SshAddress, args: readonly string[] = []): string {
  const remote = args.map(shellQuote); // the remote shell parses them again
  return ["ssh", ...portOptionOf(address), destinationOf(address), ...remote].map(shellQuote).join(" ");
}
