import { posix } from "node:path";
import type { ServicePort, ServiceSpec, ServiceSpecInput } from "../../api/index.ts";
import { stopTimeoutFields } from "../../api/status/index.ts";
import { selectorPrefix } from "../../core/index.ts";
import { givenFields, splitAtEquals, withoutPrefix } from "../framework/weft-command.ts";
import { UsageError } from "../messages/failures.ts";
import { commandOptions } from "./container-options.ts";
import { healthFields } from "./health-options.ts";
import type { MountInput } from "./mounts.ts";
import { networkFields } from "./network-attachment.ts";
import {
  containerOptions,
  publishedPorts,
  restartOptions,
  rollbackOptions,
  type ServiceValues,
  serviceOptions,
  updateOptions,
} from "./service-options.ts";

/** The spec that CLI options are applied to. For a new service, it has only a name and a mode. */
export type BaseSpec = Pick<ServiceSpec, "Name"> & Partial<ServiceSpec>;

/** Applies CLI options to a service spec. Non-empty `args` replace the command. Throws UsageError. */
export function changedSpec(
  previous: BaseSpec,
  args: readonly string[],
  given: ServiceValues,
): ServiceSpecInput {
  const rollback = withoutPrefix("Rollback", givenFields(rollbackOptions, given));
  return {
    ...previous,
    ...givenFields(serviceOptions, given),
    Labels: mergedRecord("label", previous.Labels, given.Labels, given.RemovedLabels),
    Constraints: merged(
      "constraint",
      previous.Constraints,
      given.Constraints,
      given.RemovedConstraints?.map(withoutSpaces),
      (text) => [withoutSpaces(text)],
    ),
    ...((given.SpreadOver ?? given.RemovedSpreadOver) && {
      SpreadOver: merged(
        "placement preference",
        previous.SpreadOver,
        given.SpreadOver,
        given.RemovedSpreadOver,
      ),
    }),
    Ports: merged(
      "published port",
      previous.Ports,
      given.Ports,
      given.RemovedPorts?.flatMap((text) => matchingPorts(text, previous.Ports ?? [])).map(portKey),
      (port) => [portKey(port)],
    ),
    Secrets: mergedSecrets("secret", previous.Secrets, given.Secrets, given.RemovedSecrets),
    Configs: mergedSecrets("config", previous.Configs, given.Configs, given.RemovedConfigs),
    Reservations: {
      Memory: given.ReservedMemory ?? previous.Reservations?.Memory,
      NanoCpus: given.ReservedCpus ?? previous.Reservations?.NanoCpus,
    },
    Container: { ...changedContainer(previous, given), Command: changedCommand(previous, args, given) },
    Health: healthFields(previous.Health, given),
    Restart: { ...previous.Restart, ...withoutPrefix("Restart", givenFields(restartOptions, given)) },
    Update: { ...previous.Update, ...withoutPrefix("Update", givenFields(updateOptions, given)) },
    ...(Object.keys(rollback).length > 0 && { Rollback: { ...previous.Rollback, ...rollback } }),
    ForceUpdate: (previous.ForceUpdate ?? 0) + (given.Force === true ? 1 : 0),
  };
}

/**
 * Applies additions and removals to a list. `keysOf` returns the keys by which an item can be removed. An
 * added item replaces existing items that match its first key.
 */
function merged<Item>(
  what: string,
  previous: readonly Item[] = [],
  added: readonly Item[] = [],
  removed: readonly string[] = [],
  keysOf: (item: Item) => readonly [string, ...string[]] = (item) => [String(item)],
): Item[] {
  const missing = removed.find((key) => !previous.some((item) => keysOf(item).includes(key)));
  if (missing !== undefined) throw new UsageError(`the service has no ${what} ${missing}`);
  const dropped = new Set([...removed, ...added.map((item) => keysOf(item)[0])]);
  return [...previous.filter((item) => !keysOf(item).some((key) => dropped.has(key))), ...added];
}

function mergedRecord(
  what: string,
  previous: Readonly<Record<string, string>> = {},
  added: Readonly<Record<string, string>> = {},
  removed: readonly string[] = [],
): Record<string, string> {
  const keys = removed.map((text) => splitAtEquals(text)[0]);
  return Object.fromEntries(
    merged(what, Object.entries(previous), Object.entries(added), keys, ([key]) => [key]),
  );
}

/**
 * An added secret replaces any existing secret with the same target. Adding a secret again therefore picks up
 * its latest version.
 */
function mergedSecrets(
  kind: "secret" | "config",
  previous: ServiceSpecInput["Secrets"],
  added: ServiceSpecInput["Secrets"],
  removed: readonly string[] | undefined,
) {
  return merged(kind, previous, added, removed, ({ Name, Target }) => [
    posix.resolve(kind === "secret" ? "/run/secrets" : "/", Target || Name),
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
function matchingPorts(text: string, ports: readonly ServicePort[]): readonly ServicePort[] {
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
    throw new UsageError(`--publish-rm ${text} is ambiguous. Specify ${choices}`);
  });
}

function changedContainer(previous: BaseSpec, given: ServiceValues) {
  const { Container } = previous;
  return {
    ...Container,
    ...givenFields(containerOptions, given),
    ...stopTimeoutFields(given.StopTimeout),
    ...changedNetworks(previous, given),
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

function changedCommand({ Container }: BaseSpec, args: readonly string[], given: ServiceValues) {
  if (args.length > 0 && given.Args !== undefined)
    throw new UsageError(
      "conflicting options: specify the command with --args or after the service name, not both",
    );
  if (given.Image !== undefined && given.Rootfs !== undefined)
    throw new UsageError("conflicting options: --image cannot be combined with --rootfs");
  const previous = Container?.Command;
  const { EnvFile = [], Env = [], CapAdd = [], CapDrop = [], ...fields } = givenFields(commandOptions, given);
  const groups = merged("group", previous?.GroupAdd, given.GroupAdd, given.RemovedGroups);
  const named = [...CapAdd, ...CapDrop].map(capabilityKey);
  const unnamed = (names: readonly string[] = []) =>
    names.filter((one) => !named.includes(capabilityKey(one)));
  return {
    ...previous,
    ...fields,
    ...(given.Image !== undefined && { Image: given.Image, Rootfs: "" }),
    ...(given.Rootfs !== undefined && { Image: undefined }),
    Mounts: merged<MountInput>("mount", previous?.Mounts, given.Mounts, given.RemovedMounts, ({ Target }) => [
      Target,
    ]),
    Args: args.length > 0 ? [...args] : (given.Args ?? previous?.Args),
    Env: merged("variable", previous?.Env, [...EnvFile, ...Env], given.RemovedEnv, (text) => [
      splitAtEquals(text)[0],
      text,
    ]),
    Ulimits: merged("ulimit", previous?.Ulimits, given.Ulimits, given.RemovedUlimits, ({ Name }) => [Name]),
    GroupAdd: groups.length > 0 ? groups : undefined,
    CapAdd: [...unnamed(previous?.CapAdd), ...CapAdd],
    CapDrop: [...unnamed(previous?.CapDrop), ...CapDrop],
  };
}

function capabilityKey(name: string): string {
  return name.toUpperCase().replace(/^CAP_/, "");
}

function changedNetworks({ Container }: BaseSpec, given: ServiceValues) {
  const previous = Container?.NetworkMode ? [{ Network: Container.NetworkMode }] : Container?.Networks;
  const networks = merged("network", previous, given.Networks, given.RemovedNetworks, ({ Network }) => [
    Network,
  ]);
  const isBridge = JSON.stringify(networks) === JSON.stringify([{ Network: "bridge" }]);
  return {
    NetworkMode: "",
    Networks: [],
    ...(isBridge ? { NetworkMode: "bridge" } : networkFields(networks, {})),
  };
}
