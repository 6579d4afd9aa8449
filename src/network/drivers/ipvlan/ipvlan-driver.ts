import { WeftError } from "../../../core/index.ts";
import type { IpvlanSpec } from "../../../linux/kernel/index.ts";
import type { DriverNetwork } from "../contract.ts";
import { type EndpointKind, ParentDriver } from "../parent/index.ts";

/** Same option names as Docker: https://docs.docker.com/engine/network/drivers/ipvlan/#options */
const ipvlanOption = { mode: "ipvlan_mode", flag: "ipvlan_flag" } as const;

const modes = ["l2", "l3", "l3s"] as const;
const flags = ["bridge", "private", "vepa"] as const;

/**
 * The ipvlan driver. Each endpoint has its own IP addresses but shares the parent's MAC. In l2 mode it sits
 * on the parent's physical segment. In l3 and l3s modes the parent routes its traffic, including between the
 * network's subnets.
 */
export class IpvlanDriver extends ParentDriver {
  readonly name = "ipvlan";
  protected readonly feature = "ipvlan";
  protected readonly dummyPrefix = "di";
  protected readonly ownOptions = Object.values(ipvlanOption);

  protected endpointKind({ options }: Pick<DriverNetwork, "options">): EndpointKind {
    const mode = choice(modes, options[ipvlanOption.mode], "mode");
    const flag = choice(flags, options[ipvlanOption.flag], "flag");
    const spec = (parent: string): IpvlanSpec => ({ type: "ipvlan", parent, mode, flag });
    return { use: "ipvlan", spec, ownMac: false, layer2: mode === "l2" };
  }
}

/** Parses an enum option, defaulting to the first of `values`. Throws INVALID_OPTION. */
function choice<const Values extends readonly string[]>(
  values: Values,
  text: string | undefined,
  what: "mode" | "flag",
): Values[number] {
  const [fallback = ""] = values;
  if (text === undefined || text === "") return fallback;
  const value = values.find((one) => one === text);
  if (value !== undefined) return value;
  throw new WeftError(
    "INVALID_OPTION",
    `requested ipvlan ${what} '${text}' is not valid, '${fallback}' ${what} is the ipvlan driver default. Valid values: ${values.join(", ")}`,
  );
}
