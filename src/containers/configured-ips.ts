import { isIP } from "node:net";
import { type IpAddress, parseAddress } from "../core/index.ts";

/** The `--dns` and `--add-host` fields, common to the weft and Docker APIs. */
interface NameOptions {
  readonly Dns?: readonly string[] | null | undefined;
  /** Each is `NAME:ADDRESS` or `NAME=ADDRESS`. */
  readonly ExtraHosts?: readonly string[] | null | undefined;
}

/**
 * Returns the IPs in a container's `--dns` and `--add-host` options. Skips `host-gateway` and zone-scoped
 * addresses, which no subnet can shadow.
 */
export function configuredIps({ Dns, ExtraHosts }: NameOptions): readonly IpAddress[] {
  const hosts = (ExtraHosts ?? []).map((entry) => entry.replace(/^[^:=]*[:=]\[?|\]$/g, ""));
  return [...(Dns ?? []), ...hosts]
    .filter((text) => isIP(text) !== 0 && !text.includes("%"))
    .map(parseAddress);
}
