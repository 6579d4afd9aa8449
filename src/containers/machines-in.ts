import { isIP } from "node:net";
import { type IpAddress, parseAddress } from "../core/index.ts";

/** What `--dns` and `--add-host` set, in weft's API and in Docker's. */
interface NameOptions {
  readonly Dns?: readonly string[] | null | undefined;
  /** Each is `NAME:ADDRESS` or `NAME=ADDRESS`. */
  readonly ExtraHosts?: readonly string[] | null | undefined;
}

/** Returns the addresses in a container's options. Leaves out what no network can hide: `host-gateway`, and an address with a link's name. */
export function machinesIn({ Dns, ExtraHosts }: NameOptions): readonly IpAddress[] {
  const hosts = (ExtraHosts ?? []).map((entry) => entry.replace(/^[^:=]*[:=]\[?|\]$/g, ""));
  return [...(Dns ?? []), ...hosts]
    .filter((text) => isIP(text) !== 0 && !text.includes("%"))
    .map(parseAddress);
}
