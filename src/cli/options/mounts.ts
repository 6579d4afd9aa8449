import { resolve } from "node:path";
import type { SandboxCreateInput, TaskImage } from "../../api/index.ts";
import type { CliEnvironment } from "../context.ts";
import { UsageError } from "../failures.ts";
import { csvFields, splitAtEquals } from "../weft-command.ts";

type Mount = NonNullable<NonNullable<SandboxCreateInput["Command"]>["Mounts"]>[number];

/** Reads `-v SOURCE:TARGET[:ro]`. SOURCE may be relative to the current directory. Throws UsageError. */
export function volumeMount(text: string, { cwd }: CliEnvironment): Mount {
  const invalid = (why: string) => new UsageError(`invalid volume ${JSON.stringify(text)}: ${why}`);
  const [source = "", target = "", options = "", ...more] = text.split(":");
  if (target === "" || source === "" || more.length > 0) throw invalid("it should be SOURCE:TARGET[:ro]");
  if (!source.includes("/") && source !== "." && source !== "..")
    throw invalid(`weft has no named volumes; for a directory, write ./${source}:${target}`);
  const words = options.split(",").filter((word) => word !== "");
  const unknown = words.find((word) => word !== "ro" && word !== "rw");
  if (unknown !== undefined) throw invalid(`unknown option ${JSON.stringify(unknown)}; use ro or rw`);
  return {
    Type: "bind",
    Source: resolve(cwd(), source),
    Target: target,
    CreateSource: true,
    ReadOnly: words.includes("ro"),
  };
}

/** Reads `--tmpfs TARGET[:OPTIONS]`. */
export function tmpfsMount(text: string): Mount {
  const [, Target = text, options] = /^([^:]*):(.*)$/s.exec(text) ?? [];
  return { Type: "tmpfs", Target, ...(options !== undefined && { Options: options.split(",") }) };
}

/** A mount, or a named volume of a container engine. */
export type ServiceMount = Mount | TaskImage["Volumes"][number];

/** Reads `-v` of a service, whose SOURCE may also be the name of a volume. Throws UsageError. */
export function serviceVolumeMount(text: string, environment: CliEnvironment): ServiceMount {
  const [, Source, Target = "", access] = /^(\w[\w.-]*):([^:]+)(?::(ro|rw))?$/.exec(text) ?? [];
  return Source === undefined
    ? volumeMount(text, environment)
    : { Source, Target, ReadOnly: access === "ro" };
}

/** The keys of `--mount`, besides type and target, by type. */
const mountKeys: Readonly<Record<string, readonly string[]>> = {
  bind: ["source", "readonly"],
  tmpfs: ["tmpfs-size", "tmpfs-mode"],
  volume: ["source", "readonly"],
};

/** Docker's other names for keys of `--mount`. */
const keyAliases: Readonly<Record<string, string>> = {
  dst: "target",
  destination: "target",
  src: "source",
  ro: "readonly",
};

/** Reads `--mount type=bind,source=…,target=…[,readonly]` or `--mount type=tmpfs,target=…`. Throws UsageError. */
export function longMount(text: string, environment: CliEnvironment): Mount {
  const mount = longServiceMount(text, environment);
  if ("Type" in mount) return mount;
  throw invalidMount(text, 'unknown type "volume"; use type=bind or type=tmpfs');
}

/** Reads `--mount` of a service, which may also have `type=volume`. Throws UsageError. */
export function longServiceMount(text: string, { cwd }: CliEnvironment): ServiceMount {
  const invalid = (why: string) => invalidMount(text, why);
  const words = new Map<string, string>();
  for (const part of csvFields(text)) {
    const [key, value = "true"] = splitAtEquals(part);
    words.set(keyAliases[key] ?? key, value);
  }
  const type = words.get("type") ?? "volume";
  const keys = mountKeys[type];
  if (keys === undefined) throw invalid(`unknown type ${JSON.stringify(type)}; use type=bind or type=tmpfs`);
  const unknown = [...words.keys()].find((key) => !["type", "target", ...keys].includes(key));
  if (unknown !== undefined) throw invalid(`a ${type} mount has no key ${JSON.stringify(unknown)}`);
  const Target = words.get("target");
  if (Target === undefined) throw invalid("the target is missing");
  if (type === "tmpfs") {
    const options = [...words].filter(([key]) => key.startsWith("tmpfs-"));
    return {
      Type: "tmpfs",
      Target,
      Options: options.map(([key, value]) => `${key.slice("tmpfs-".length)}=${value}`),
    };
  }
  const source = words.get("source");
  const ReadOnly = ["true", "1"].includes(words.get("readonly") ?? "");
  if (type === "volume") {
    if (source?.includes("/")) throw invalid("a volume's name has no slash; for a path, add type=bind");
    return { Source: source ?? "", Target, ReadOnly };
  }
  if (source === undefined) throw invalid("the source is missing");
  return { Type: "bind", Source: resolve(cwd(), source), Target, ReadOnly };
}

function invalidMount(text: string, why: string): UsageError {
  return new UsageError(`invalid mount ${JSON.stringify(text)}: ${why}`);
}
