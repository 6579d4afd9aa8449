import { resolve } from "node:path";
import type { ServicePort, ServiceSpec, ServiceSpecInput } from "../../api/index.ts";
import { selectorPrefix } from "../../core/index.ts";
import { UsageError } from "../failures.ts";
import { givenFields, splitAtEquals } from "../weft-command.ts";
import { commandOptions } from "./container-options.ts";
import { healthFields } from "./health-options.ts";
import type { Mount } from "./mounts.ts";
import { networkFields } from "./network-attachment.ts";
import {
  containerOptions,
  publishedPorts,
  restartOptions,
  type ServiceValues,
  serviceOptions,
  updateOptions,
} from "./service-options.ts";

/** The spec that CLI options are applied to. For a new service, it has only a name and a mode. */
export type FormerSpec = Pick<ServiceSpec, "Name"> & Partial<ServiceSpec>;

/** Applies CLI options to a service spec. Non-empty `args` replace the command. Throws UsageError. */
export function changedSpec(
  former: FormerSpec,
  args: readonly string[],
  given: ServiceValues,
): ServiceSpecInput {
  return {
    ...former,
    ...givenFields(serviceOptions, given),
    Labels: mergedRecord("label", former.Labels, given.Labels, given.RemovedLabels),
    Constraints: merged(
      "constraint",
      former.Constraints,
      given.Constraints,
      given.RemovedConstraints?.map(withoutSpaces),
      (text) => [withoutSpaces(text)],
    ),
    Ports: merged(
      "published port",
      former.Ports,
      given.Ports,
      given.RemovedPorts?.flatMap((text) => portsMeantBy(text, former.Ports ?? [])).map(portKey),
      (port) => [portKey(port)],
    ),
    Secrets: mergedSecrets("secret", former.Secrets, given.Secrets, given.RemovedSecrets),
    Configs: mergedSecrets("config", former.Configs, given.Configs, given.RemovedConfigs),
    Reservations: {
      Memory: given.ReservedMemory ?? former.Reservations?.Memory,
      NanoCpus: given.ReservedCpus ?? former.Reservations?.NanoCpus,
    },
    Container: { ...changedContainer(former, given), Command: changedCommand(former, args, given) },
    Health: healthFields(former.Health, given),
    Restart: { ...former.Restart, ...withoutPrefix("Restart", givenFields(restartOptions, given)) },
    Update: { ...former.Update, ...withoutPrefix("Update", givenFields(updateOptions, given)) },
    ForceUpdate: (former.ForceUpdate ?? 0) + (given.Force === true ? 1 : 0),
  };
}

/**
 * Applies additions and removals to a list. `keysOf` returns the keys by which an item can be removed. An
 * added item replaces existing items that match its first key.
 */
function merged<Item>(
  what: string,
  former: readonly Item[] = [],
  added: readonly Item[] = [],
  removed: readonly string[] = [],
  keysOf: (item: Item) => readonly [string, ...string[]] = (item) => [String(item)],
): Item[] {
  const missing = removed.find((key) => !former.some((item) => keysOf(item).includes(key)));
  if (missing !== undefined) throw new UsageError(`the service has no ${what} ${missing}`);
  const gone = new Set([...removed, ...added.map((item) => keysOf(item)[0])]);
  return [...former.filter((item) => !keysOf(item).some((key) => gone.has(key))), ...added];
}

function mergedRecord(
  what: string,
  former: Readonly<Record<string, string>> = {},
  added: Readonly<Record<string, string>> = {},
  removed: readonly string[] = [],
): Record<string, string> {
  const keys = removed.map((text) => splitAtEquals(text)[0]);
  return Object.fromEntries(
    merged(what, Object.entries(former), Object.entries(added), keys, ([key]) => [key]),
  );
}

/** An added secret replaces any with the same target, so re-adding one picks up its latest version. */
function mergedSecrets(
  kind: "secret" | "config",
  former: ServiceSpecInput["Secrets"],
  added: ServiceSpecInput["Secrets"],
  removed: readonly string[] | undefined,
) {
  return merged(kind, former, added, removed, ({ Name, Target }) => [
    resolve(kind === "secret" ? "/run/secrets" : "/", Target || Name),
    Name,
  ]);
}

function withoutSpaces(constraint: string): string {
  return constraint.trim().replace(/\s*([=!]=)\s*/, "$1");
}

function portKey({ HostAddress, Published, Protocol }: ServicePort): string {
  return `${selectorPrefix(HostAddress)}${Published}/${Protocol}`;
}

/** Resolves `--publish-rm`. A bare number matches the target port, as in Docker, or the published port. */
function portsMeantBy(text: string, ports: readonly ServicePort[]): readonly ServicePort[] {
  return publishedPorts(text).flatMap(({ HostAddress, Published, Target, Protocol }) => {
    const candidates = ports.filter(
      (port) => port.Protocol === Protocol && [undefined, port.HostAddress].includes(HostAddress),
    );
    const byTarget = candidates.filter(
      (port) => port.Target === Target && [0, port.Published].includes(Published),
    );
    const byPublished = /[:=]/.test(text) ? [] : candidates.filter((port) => port.Published === Target);
    const found = [...new Set([...byTarget, ...byPublished])];
    if (found.length === 0) throw new UsageError(`the service has no published port ${text}`);
    if (found.length === 1 || byPublished.length === 0) return found;
    const choices = found
      .map((port) => `${selectorPrefix(port.HostAddress)}${port.Published}:${port.Target}/${Protocol}`)
      .join(" or ");
    throw new UsageError(`--publish-rm ${text} is ambiguous: write ${choices}`);
  });
}

function changedContainer(former: FormerSpec, given: ServiceValues) {
  const { Container } = former;
  return {
    ...Container,
    ...givenFields(containerOptions, given),
    ...changedNetworks(former, given),
    Labels: mergedRecord("container label", Container?.Labels, given.TaskLabels, given.RemovedTaskLabels),
    Sysctls: mergedRecord("sysctl", Container?.Sysctls, given.Sysctls, given.RemovedSysctls),
    Dns: merged("DNS server", Container?.Dns, given.Dns, given.RemovedDns),
    DnsSearch: merged("search domain", Container?.DnsSearch, given.DnsSearch, given.RemovedDnsSearch),
    DnsOptions: merged("DNS option", Container?.DnsOptions, given.DnsOptions, given.RemovedDnsOptions),
    ExtraHosts: merged("host", Container?.ExtraHosts, given.ExtraHosts, given.RemovedHosts, (line) => [
      line,
      line.replace(/[:=].*/, ""),
    ]),
  };
}

function changedCommand({ Container }: FormerSpec, args: readonly string[], given: ServiceValues) {
  if (args.length > 0 && given.Args !== undefined)
    throw new UsageError("conflicting options: give the new command by --args or after the service's name");
  if (given.Image !== undefined && given.Rootfs !== undefined)
    throw new UsageError("conflicting options: a service has either --image or --rootfs");
  const former = Container?.Command;
  const { EnvFile = [], Env = [], CapAdd = [], CapDrop = [], ...fields } = givenFields(commandOptions, given);
  const named = [...CapAdd, ...CapDrop].map(capabilityKey);
  const unnamed = (names: readonly string[] = []) =>
    names.filter((one) => !named.includes(capabilityKey(one)));
  return {
    ...former,
    ...fields,
    ...(given.Image !== undefined && { Image: given.Image, Rootfs: "" }),
    ...(given.Rootfs !== undefined && { Image: undefined }),
    Mounts: merged<Mount>("mount", former?.Mounts, given.Mounts, given.RemovedMounts, ({ Target }) => [
      Target,
    ]),
    Args: args.length > 0 ? [...args] : (given.Args ?? former?.Args),
    Env: merged("variable", former?.Env, [...EnvFile, ...Env], given.RemovedEnv, (text) => [
      splitAtEquals(text)[0],
      text,
    ]),
    Ulimits: merged("ulimit", former?.Ulimits, given.Ulimits, given.RemovedUlimits, ({ Name }) => [Name]),
    CapAdd: [...unnamed(former?.CapAdd), ...CapAdd],
    CapDrop: [...unnamed(former?.CapDrop), ...CapDrop],
  };
}

function capabilityKey(name: string): string {
  return name.toUpperCase().replace(/^CAP_/, "");
}

function changedNetworks({ Container }: FormerSpec, given: ServiceValues) {
  const former = Container?.NetworkMode ? [{ Network: Container.NetworkMode }] : Container?.Networks;
  const networks = merged("network", former, given.Networks, given.RemovedNetworks, ({ Network }) => [
    Network,
  ]);
  const isBridge = JSON.stringify(networks) === JSON.stringify([{ Network: "bridge" }]);
  return {
    NetworkMode: "",
    Networks: [],
    ...(isBridge ? { NetworkMode: "bridge" } : networkFields(networks, {})),
  };
}

function withoutPrefix(prefix: string, fields: object): Record<string, unknown> {
  return Object.fromEntries(Object.entries(fields).map(([key, value]) => [key.slice(prefix.length), value]));
}
