import type { ServiceSpec, ServiceSpecInput } from "../../api/index.ts";
import { UsageError } from "../failures.ts";
import { givenFields, splitAtEquals } from "../weft-command.ts";
import { networkFields } from "./network-attachment.ts";
import { commandOptions } from "./sandbox-options.ts";
import {
  healthOptions,
  restartOptions,
  type ServiceValues,
  sandboxOptions,
  serviceOptions,
  updateOptions,
} from "./service-options.ts";

/** A service's configuration before a command changes it. A new service has only a name and a mode. */
export type FormerSpec = Pick<ServiceSpec, "Name"> & Partial<ServiceSpec>;

/** Returns a service's configuration with the options that the user gave. `args` is the new command, or empty. Throws UsageError. */
export function changedSpec(
  former: FormerSpec,
  args: readonly string[],
  given: ServiceValues,
): ServiceSpecInput {
  const labels = merged(
    "label",
    Object.entries(former.Labels ?? {}),
    Object.entries(given.Labels ?? {}),
    given.RemovedLabels,
    ([key]) => key,
  );
  const removedPorts = given.RemovedPorts?.map((port) => (port.includes("/") ? port : `${port}/tcp`));
  const mounts = merged(
    "mount",
    [...(former.Sandbox?.Command.Mounts ?? []), ...(former.Image?.Volumes ?? [])],
    given.Mounts,
    given.RemovedMounts,
    ({ Target }) => Target,
  );
  const {
    EnvFile = [],
    Env = [],
    ...command
  } = givenFields(commandOptions, { ...given, Mounts: mounts.filter((mount) => "Type" in mount) });
  return {
    ...former,
    ...givenFields(serviceOptions, given),
    Labels: Object.fromEntries(labels),
    Constraints: merged(
      "constraint",
      former.Constraints,
      given.Constraints,
      given.RemovedConstraints,
      (text) => text,
    ),
    Ports: merged(
      "published port",
      former.Ports,
      given.Ports,
      removedPorts,
      ({ Published, Protocol }) => `${Published}/${Protocol}`,
    ),
    Sandbox: {
      ...former.Sandbox,
      ...givenFields(sandboxOptions, given),
      ...changedNetworks(former, given),
      Command: {
        ...former.Sandbox?.Command,
        ...command,
        ...(args.length > 0 && { Args: [...args] }),
        Env: merged(
          "variable",
          former.Sandbox?.Command.Env,
          [...EnvFile, ...Env],
          given.RemovedEnv,
          (text) => splitAtEquals(text)[0],
        ),
      },
    },
    Image: changedImage(
      former,
      given,
      mounts.flatMap((mount) => ("Type" in mount ? [] : mount)),
    ),
    Health: changedHealth(former, given),
    Restart: { ...former.Restart, ...withoutPrefix("Restart", givenFields(restartOptions, given)) },
    Update: { ...former.Update, ...withoutPrefix("Update", givenFields(updateOptions, given)) },
    ForceUpdate: (former.ForceUpdate ?? 0) + (given.Force === true ? 1 : 0),
  };
}

/** Returns a list without the `removed` keys, and with the `added` items, which replace items with the same key. */
function merged<Item>(
  what: string,
  former: readonly Item[] = [],
  added: readonly Item[] = [],
  removed: readonly string[] = [],
  keyOf: (item: Item) => string = String,
): Item[] {
  const missing = removed.find((key) => !former.some((item) => keyOf(item) === key));
  if (missing !== undefined) throw new UsageError(`the service has no ${what} ${missing}`);
  const gone = new Set([...removed, ...added.map(keyOf)]);
  return [...former.filter((item) => !gone.has(keyOf(item))), ...added];
}

function changedNetworks({ Sandbox }: FormerSpec, given: ServiceValues) {
  const former = Sandbox?.NetworkMode ? [{ Network: Sandbox.NetworkMode }] : Sandbox?.Networks;
  const networks = merged("network", former, given.Networks, given.RemovedNetworks, ({ Network }) => Network);
  const isBridge = JSON.stringify(networks) === JSON.stringify([{ Network: "bridge" }]);
  return {
    NetworkMode: "",
    Networks: [],
    ...(isBridge ? { NetworkMode: "bridge" } : networkFields(networks, {})),
  };
}

function changedImage(
  { Image }: FormerSpec,
  given: ServiceValues,
  Volumes: NonNullable<ServiceSpec["Image"]>["Volumes"],
): ServiceSpecInput["Image"] {
  const { ImageName: Name = Image?.Name, Entrypoint } = given;
  if (Name !== undefined)
    return { ...Image, Name, Volumes, ...(Entrypoint !== undefined && { Entrypoint: [Entrypoint] }) };
  if (Entrypoint !== undefined) throw new UsageError("--entrypoint has no effect without --image");
  const [volume] = Volumes;
  if (volume !== undefined)
    throw new UsageError(`the named volume ${volume.Source} needs --image; for a directory, write its path`);
  return undefined;
}

function changedHealth({ Health }: FormerSpec, given: ServiceValues): ServiceSpecInput["Health"] {
  const fields = withoutPrefix("Health", givenFields(healthOptions, given));
  if (Object.keys(fields).length === 0) return Health;
  const Args = given.HealthArgs ?? Health?.Args;
  if (Args === undefined)
    throw new UsageError("the options of a health check have no effect without --health-cmd");
  return { ...Health, ...fields, Args };
}

function withoutPrefix(prefix: string, fields: object): Record<string, unknown> {
  return Object.fromEntries(Object.entries(fields).map(([key, value]) => [key.slice(prefix.length), value]));
}
