import type { ServiceSpecInput } from "../../api/index.ts";
import { stopTimeoutFields } from "../../api/status/index.ts";
import { parseImageName } from "../../containers/images/registry/index.ts";
import { compact, parsePortProtocol, parsePortRange, unlessError } from "../../core/index.ts";
import type { ComposeValue } from "./compose-value.ts";
import type { Declarations } from "./declarations.ts";
import { defaultImageName } from "./service-build.ts";
import { deploymentOf } from "./service-deploy.ts";
import { serviceName } from "./service-name.ts";
import { isRemapped, portsOf } from "./service-ports.ts";
import { argsOf, healthOf, integerOf, isUnlimited, processOf } from "./service-process.ts";
import { mountsOf, secretsOf } from "./service-volumes.ts";

type ContainerFields = NonNullable<ServiceSpecInput["Container"]>;

/** Translates one Compose service into a service spec (compose-spec, 05-services.md and deploy.md). */
export function serviceOf(key: string, service: ComposeValue, declarations: Declarations): ServiceSpecInput {
  const networks = networksOf(key, service, declarations);
  const ports = service.get("ports");
  const Ports = ports && portsOf(ports, declarations.variables.budget);
  const isOnHost = networks.NetworkMode === "host";
  if (isOnHost && Ports?.some(isRemapped))
    ports?.reject(
      "with host networking, the container listens on its own ports at every address. Remove network_mode or ports",
    );
  return {
    Name: serviceName(declarations.stack, key),
    ...deploymentOf(service),
    Secrets: secretsOf(service, "secrets", declarations),
    Configs: secretsOf(service, "configs", declarations),
    FixedVIPs: service.get("x-weft-vip")?.texts(),
    Balance: service.get("x-weft-balance")?.oneOf("round-robin", "client", "local"),
    Failover: service.get("x-weft-failover")?.oneOf("auto", "manual"),
    AllowMultipleWriters: service.get("x-weft-allow-multiple-writers")?.flag(),
    Health: healthOf(service.get("healthcheck")),
    Ports: isOnHost ? [] : Ports,
    Container: {
      ...containerOf(service),
      ...networks,
      Command: {
        ...rootOf(service, defaultImageName(declarations.stack, key)),
        Entrypoint: argsOf(service.get("entrypoint")),
        Args: argsOf(service.get("command")),
        ...processOf(service, declarations),
        Mounts: mountsOf(service, declarations),
      },
    },
  };
}

/** Requires an image or an explicit rootfs, so nothing runs on a node's filesystem by accident. */
function rootOf(service: ComposeValue, builtImage: string) {
  const [image, rootfs] = [service.get("image"), service.get("x-weft-rootfs")];
  if (image !== undefined) rootfs?.reject("a service cannot have both an image and a rootfs");
  else if (rootfs === undefined && service.get("build") !== undefined) return { Image: builtImage };
  else if (rootfs === undefined)
    service.reject("image is required. To run a binary installed on the nodes, set x-weft-rootfs: / instead");
  const Image = image?.parse((name) => parseImageName(name) && name);
  return { Image, Rootfs: rootfs?.text() };
}

function containerOf(service: ComposeValue): ContainerFields {
  const grace = service.get("stop_grace_period")?.seconds();
  const hosts = service.get("extra_hosts")?.pairs();
  return {
    Labels: service.get("labels")?.record(),
    Hostname: service.get("hostname")?.text(),
    Domainname: service.get("domainname")?.text(),
    Dns: service.get("dns")?.texts(),
    DnsSearch: service.get("dns_search")?.texts(),
    DnsOptions: service.get("dns_opt")?.texts(),
    ExtraHosts: hosts?.map(([name, address]) => (address === undefined ? name : `${name}:${address}`)),
    ExposedPorts: service.get("expose")?.texts().filter(isExposedPort),
    Sysctls: service.get("sysctls")?.record(),
    StopSignal: service.get("stop_signal")?.text(),
    ...stopTimeoutFields(grace && Math.ceil(grace)),
    LogConfig: loggingOf(service.get("logging")),
  };
}

/** Swarm ignores `expose`, so existing files may have invalid entries such as 8080:80. */
function isExposedPort(text: string): boolean {
  const [, ports = "", protocol = ""] = /^([^/]*)\/?(.*)$/.exec(text) ?? [];
  const parse = () => [parsePortRange(ports, "containerPort"), parsePortProtocol(protocol, text)];
  return unlessError("INVALID_PORT", parse) !== undefined;
}

function loggingOf(logging: ComposeValue | undefined): ContainerFields["LogConfig"] {
  if (logging === undefined) return undefined;
  const options = logging.get("options");
  const { "max-size": _, "max-file": __, ...others } = options?.record() ?? {};
  const size = options?.get("max-size");
  return {
    Driver: logging.get("driver")?.text() || undefined,
    MaxSize: isUnlimited(size) ? Number.MAX_SAFE_INTEGER : size?.bytes(),
    MaxFile: options?.get("max-file")?.count(),
    Options: Object.keys(others).length === 0 ? undefined : others,
  };
}

/** Predefined node-local networks. */
const networkModes = ["host", "none", "bridge"];

function networksOf(alias: string, service: ComposeValue, { networks }: Declarations): ContainerFields {
  const given = service.get("networks");
  const mode = service.get("network_mode");
  // Task names are generated, so `container_name` only becomes a DNS alias for the service.
  const names = [alias, ...(service.get("container_name")?.texts() ?? [])];
  for (const link of service.get("links")?.items() ?? []) {
    const [name, other = name] = link.text().split(":");
    if (other !== name)
      link.warn(`ignoring link alias ${other}. Add it as a network alias of service ${name} instead`);
  }
  if (mode !== undefined && !["", "default"].includes(mode.text())) {
    if (/^(service|container):/.test(mode.text()))
      return (
        mode.reject(
          "tasks cannot share a network namespace because they may run on different nodes. Use a network instead",
        ) ?? {}
      );
    given?.reject("a service cannot have both networks and network_mode");
    return { NetworkMode: mode.oneOf(...networkModes) };
  }
  const endpoint = (key: string, place: ComposeValue, aliases: readonly string[] = []) => {
    if (!networks.has(key))
      place.reject(`undefined network ${key}. Add it to the top-level networks section`);
    return { Network: networks.get(key)?.name ?? key, Aliases: [...new Set([...names, ...aliases])] };
  };
  const named =
    given?.form === "mapping"
      ? given.entries().map(([key, value]) => ({
          ...endpoint(key, value, value.get("aliases")?.texts()),
          ...compact({
            IPv4Address: value.get("ipv4_address")?.text(),
            IPv6Address: value.get("ipv6_address")?.text(),
          }),
        }))
      : (given?.items() ?? []).map((item) => endpoint(item.text(), item));
  const priorities = new Map(
    (given?.form === "mapping" ? given.entries() : []).map(([key, value]) => [
      networks.get(key)?.name,
      value.get("priority")?.parse(integerOf),
    ]),
  );
  const priorityOf = ({ Network }: { readonly Network: string }) => priorities.get(Network) ?? 0;
  const [first = endpoint("default", service), ...others] = named.sort(
    (a, b) => priorityOf(b) - priorityOf(a) || (a.Network < b.Network ? -1 : 1),
  );
  // Docker stack files select host networking by declaring `host` as an external network.
  if (others.length === 0 && networkModes.includes(first.Network)) return { NetworkMode: first.Network };
  return { Networks: [first, ...others] };
}
