import type { ContainerCreateInput } from "../../api/index.ts";
import { messageOf } from "../../core/index.ts";
import type { CliEnvironment } from "../framework/context.ts";
import { daemonPath } from "../framework/daemon-path.ts";
import { noGpus } from "../framework/docker-hints.ts";
import { csvFields, splitAtEquals } from "../framework/weft-command.ts";
import { UsageError } from "../messages/failures.ts";

type CommandFields = NonNullable<ContainerCreateInput["Command"]>;
/** A mount in an API request, before defaults are applied. */
export type MountInput = NonNullable<CommandFields["Mounts"]>[number];

/**
 * Parses `-v [SOURCE:]TARGET[:OPTIONS]`. SOURCE is a host path if it starts with `/` or `.`, and a volume
 * name otherwise. Throws UsageError.
 */
export function volumeMount(text: string, environment: CliEnvironment): MountInput {
  const [whole, source = "", Target = "", options = ""] =
    /^(?:([^:]+):)?([^:]+)(?::([^:]+))?$/.exec(text) ?? [];
  try {
    if (whole === undefined) throw new Error("expected [SOURCE:]TARGET[:ro]");
    if (/^[^./].*\//.test(source))
      throw new Error(`volume names cannot contain slashes. For a host path, use ./${source}`);
    if (!/^[./]/.test(source))
      return { Type: "volume", Source: source, Target, ...mountOptionsOf("volume", options) };
    return {
      Type: "bind",
      Source: daemonPath(source, environment),
      Target,
      CreateSource: true,
      ...mountOptionsOf("bind", options),
    };
  } catch (error) {
    throw new UsageError(`invalid volume ${JSON.stringify(text)}: ${messageOf(error)}`);
  }
}

/** Valid options per mount type, in addition to ro and rw. */
const shortOptions = {
  bind: ["z", "Z", "private", "rprivate", "slave", "rslave", "shared", "rshared"],
  volume: ["z", "Z", "nocopy"],
};
/** Accepted but ignored. Only Docker for Mac ever used these. */
const consistencies = ["cached", "delegated", "consistent"];

/** Parses the OPTIONS part of `SOURCE:TARGET:OPTIONS`. Throws on an unknown option. */
export function mountOptionsOf(
  type: "bind" | "volume",
  text: string,
): Pick<MountInput, "ReadOnly" | "Options"> {
  const values = text.split(",");
  const Options = values.filter((option) => !["", "ro", "rw", ...consistencies].includes(option));
  const unknown = Options.find((option) => !shortOptions[type].includes(option));
  if (unknown !== undefined)
    throw new Error(
      `unknown option ${JSON.stringify(unknown)}. Valid options are ro, rw, ${shortOptions[type].join(", ")}`,
    );
  return { ReadOnly: values.includes("ro"), ...(Options.length > 0 && { Options }) };
}

/** Parses `--tmpfs TARGET[:OPTIONS]`. */
export function tmpfsMount(text: string): MountInput {
  const [, Target = text, options] = /^([^:]*):(.*)$/s.exec(text) ?? [];
  return { Type: "tmpfs", Target, ...(options !== undefined && { Options: options.split(",") }) };
}

/** Parses `--device SOURCE[:TARGET][:rwm]`. Throws UsageError. */
export function deviceOf(text: string): NonNullable<CommandFields["Devices"]>[number] {
  if (/^[\w.-]+\/[\w.-]*gpu[\w.-]*=/i.test(text)) throw new UsageError(noGpus); // a CDI name: nvidia.com/gpu=all
  const [, Source, Target, Permissions = "rwm"] =
    /^(\/[^:]*)(?::(\/[^:]*))?(?::([rwm]{1,3}))?$/.exec(text) ?? [];
  if (Source !== undefined) return { Source, Target: Target ?? Source, Permissions };
  throw new UsageError(
    `invalid device ${JSON.stringify(text)}: expected a value such as /dev/net/tun or /dev/sdb:/dev/disk:r`,
  );
}

/** Valid `--mount` keys per mount type, in addition to type and target. */
const mountKeys: ReadonlyMap<string, readonly string[]> = new Map([
  ["bind", ["source", "readonly", "bind-propagation", "consistency"]],
  ["tmpfs", ["tmpfs-size", "tmpfs-mode"]],
  [
    "volume",
    ["source", "readonly", "volume-nocopy", "volume-driver", "volume-opt", "volume-label", "consistency"],
  ],
]);

/** Docker's aliases for `--mount` keys. */
const keyAliases: ReadonlyMap<string, string> = new Map([
  ["dst", "target"],
  ["destination", "target"],
  ["src", "source"],
  ["ro", "readonly"],
]);

/** Parses `--mount type=bind|volume|tmpfs,source=…,target=…[,readonly]`. Throws UsageError. */
export function longMount(text: string, environment: CliEnvironment): MountInput {
  const invalid = (reason: string) => new UsageError(`invalid mount ${JSON.stringify(text)}: ${reason}`);
  const fields = csvFields(text)
    .map(splitAtEquals)
    .map(([key, value = "true"]) => [keyAliases.get(key) ?? key, value] as const);
  const values = new Map(fields);
  const type = values.get("type") ?? "volume";
  const keys = mountKeys.get(type);
  if (keys === undefined) throw invalid(`unknown type ${JSON.stringify(type)}. Use bind, volume or tmpfs`);
  const unknown = [...values.keys()].find((key) => !["type", "target", ...keys].includes(key));
  if (unknown !== undefined) throw invalid(`unknown key ${JSON.stringify(unknown)} for a ${type} mount`);
  const Target = values.get("target");
  if (Target === undefined) throw invalid("target is required");
  if (type === "tmpfs") {
    const options = [...values].filter(([key]) => key.startsWith("tmpfs-"));
    return {
      Type: "tmpfs",
      Target,
      Options: options.map(([key, value]) => `${key.slice("tmpfs-".length)}=${value}`),
    };
  }
  const isOn = (key: string) => ["true", "1"].includes(values.get(key) ?? "");
  const [source, propagation] = [values.get("source"), values.get("bind-propagation")];
  const common = { Target, ReadOnly: isOn("readonly") };
  if (type === "bind") {
    if (source === undefined) throw invalid("source is required");
    return {
      Type: "bind",
      Source: daemonPath(source, environment),
      ...common,
      ...(propagation && { Options: [propagation] }),
    };
  }
  if (source?.includes("/"))
    throw invalid("volume names cannot contain slashes. For a host path, add type=bind");
  if ((values.get("volume-driver") ?? "local") !== "local")
    throw invalid("only the local volume driver is supported");
  const pairsOf = (wanted: string) =>
    Object.fromEntries(
      fields
        .filter(([key]) => key === wanted)
        .map(([, pair]) => splitAtEquals(pair))
        .map(([key, value = ""]) => [key, value]),
    );
  const hasSettings = values.has("volume-opt") || values.has("volume-label");
  return {
    Type: "volume",
    Source: source ?? "",
    ...common,
    ...(isOn("volume-nocopy") && { Options: ["nocopy"] }),
    ...(hasSettings && { Volume: { Options: pairsOf("volume-opt"), Labels: pairsOf("volume-label") } }),
  };
}
