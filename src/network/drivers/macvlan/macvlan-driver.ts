import { WeftError } from "../../../core/index.ts";
import type { MacvlanSpec } from "../../../linux/kernel/index.ts";
import type { DriverNetwork } from "../contract.ts";
import { type EndpointKind, ParentDriver } from "../parent/index.ts";

/** Same option name as Docker: https://docs.docker.com/engine/network/drivers/macvlan/#options */
const macvlanOption = { mode: "macvlan_mode" } as const;

const modes = ["bridge", "private", "vepa", "passthru"] as const;
type Mode = Extract<MacvlanSpec["mode"], (typeof modes)[number]>;

/** The macvlan driver. Each endpoint is a link with its own MAC address on the parent's physical segment. */
export class MacvlanDriver extends ParentDriver {
  readonly name = "macvlan";
  protected readonly feature = "macvlan";
  protected readonly dummyPrefix = "dm";
  protected readonly ownOptions = Object.values(macvlanOption);

  protected endpointKind({ options }: Pick<DriverNetwork, "options">): EndpointKind {
    const mode = modeOf(options[macvlanOption.mode] ?? "");
    const spec = (parent: string): MacvlanSpec => ({ type: "macvlan", parent, mode });
    // In passthru mode, the sandbox takes the parent's MAC address and receives all of its frames.
    if (mode === "passthru") return { use: "macvlan passthru", spec, ownMac: false, layer2: true, limit: 1 };
    return { use: "macvlan", spec, ownMac: true, layer2: true };
  }
}

function modeOf(text: string): Mode {
  if (text === "") return "bridge";
  const mode = modes.find((one) => one === text);
  if (mode !== undefined) return mode;
  throw new WeftError(
    "INVALID_OPTION",
    `requested macvlan mode '${text}' is not valid, 'bridge' mode is the macvlan driver default. Valid values: ${modes.join(", ")}`,
  );
}
