import { UsageError } from "../failures.ts";
import { shellWord } from "../options/shell-words.ts";

/** A host that ssh logs in to, and the daemon there. */
export interface SshAddress {
  /** A name, an address, or a `Host` of the user's ssh configuration. An IPv6 address has no brackets. */
  readonly host: string;
  /** Without a user or a port, ssh's configuration decides. */
  readonly user: string | undefined;
  readonly port: number | undefined;
  /** The daemon's socket on the host, if it is not the usual one. */
  readonly socket: string | undefined;
  /** Whether weft runs there by `sudo -n`. */
  readonly usesSudo: boolean;
}

// ssh hands the user and the host to the shell of a ProxyCommand, so they have only harmless characters. They never begin with "-".
const form =
  /^ssh:\/\/(?:(?<user>\w[\w.@-]*)@)?(?:(?<name>\w[\w.-]*)|\[(?<ipv6>[\da-f:.]+)\])(?::(?<port>\d{1,5}))?(?<socket>\/[\w./-]*)?(?<sudo>\?sudo)?$/i;

/** Reads `ssh://[USER@]HOST[:PORT][/SOCKET][?sudo]`. Throws UsageError. */
export function parseSshAddress(text: string): SshAddress {
  const { user, name, ipv6, port, socket, sudo } = form.exec(text)?.groups ?? {};
  const host = name ?? ipv6;
  const number = port === undefined ? undefined : Number(port);
  if (/^ssh:\/\/[^@/]*:[^@/]*@/.test(text))
    throw new UsageError("an ssh address cannot have a password: leave it out, and ssh asks for it");
  if (host === undefined || number === 0 || (number ?? 0) > 65_535)
    throw new UsageError(
      `invalid address ${JSON.stringify(text)}: it should be ssh://[USER@]HOST[:PORT], with an IPv6 address in brackets`,
    );
  return {
    host,
    user,
    port: number,
    socket: socket === "/" ? undefined : socket,
    usesSudo: sudo !== undefined,
  };
}

/** Returns the text that {@link parseSshAddress} reads. */
export function sshAddressText({ host, user, port, socket = "", usesSudo }: SshAddress): string {
  const name = host.includes(":") ? `[${host}]` : host;
  return `ssh://${user ? `${user}@` : ""}${name}${port ? `:${port}` : ""}${socket}${usesSudo ? "?sudo" : ""}`;
}

/** Returns `[USER@]HOST`, as ssh takes it. */
export function destinationOf({ host, user }: SshAddress): string {
  return user === undefined ? host : `${user}@${host}`;
}

/** Returns the option of ssh for the address's port, or nothing. */
export function portOptionOf({ port }: SshAddress): readonly string[] {
  return port === undefined ? [] : ["-p", String(port)];
}

/** Returns a line that the user can type to run `words` on the host. */
export function sshLine(address: SshAddress, words: readonly string[] = []): string {
  const remote = words.map(shellWord); // the host's shell reads the words a second time
  return ["ssh", ...portOptionOf(address), destinationOf(address), ...remote].map(shellWord).join(" ");
}
