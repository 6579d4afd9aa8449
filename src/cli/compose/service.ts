import type { ServicePort, ServiceSpecInput } from "../../api/index.ts";
import { publishedPorts } from "../options/service-options.ts";
import type { ComposeValue } from "./compose-value.ts";
import type { Declarations } from "./declarations.ts";
import { healthOf, processOf, wordsOf } from "./service-process.ts";
import { mountsOf } from "./service-volumes.ts";

type SandboxFields = NonNullable<ServiceSpecInput["Sandbox"]>;

/** Translates the service `key` of a Compose file (compose-spec, 05-services.md and deploy.md). */
export function sessionOf(key: string, service: ComposeValue, declarations: Declarations): ServiceSpecInput {
  const image = service.get("image")?.text();
  const Entrypoint = wordsOf(service.get("entrypoint"));
  const command = wordsOf(service.get("command")) ?? [];
  const Args = image === undefined ? [...(Entrypoint ?? []), ...command] : command;
  if (image === undefined && Args.length === 0) service.refuse("it needs an image or a command");
  // The command was meant for the built image, and must not run on the files of a node.
  if (image === undefined)
    service.get("build")?.refuse("weft builds no images: build it, and name it with image");
  const { Mounts, Volumes } = mountsOf(service, declarations);
  return {
    Name: `${declarations.stack}_${key}`,
    ...deploymentOf(service.get("deploy")),
    Image: image === undefined ? undefined : { Name: image, Entrypoint, Volumes },
    Health: healthOf(service.get("healthcheck")),
    Ports: service.get("ports")?.items().flatMap(portsOf),
    Sandbox: {
      ...sandboxOf(service),
      ...networksOf(key, service, declarations),
      Command: { ...processOf(service, declarations), Args, Mounts },
    },
  };
}

function deploymentOf(deploy: ComposeValue | undefined): Omit<ServiceSpecInput, "Name"> {
  const update = deploy?.get("update_config");
  const restart = deploy?.get("restart_policy");
  return {
    Mode: deploy?.get("mode")?.oneOf("replicated", "global"),
    Replicas: deploy?.get("replicas")?.count(),
    Labels: deploy?.get("labels")?.record(),
    EndpointMode: deploy?.get("endpoint_mode")?.oneOf("vip", "dnsrr"),
    Constraints: deploy?.get("placement")?.get("constraints")?.texts(),
    Update: update && {
      Parallelism: update.get("parallelism")?.count(),
      Delay: update.get("delay")?.seconds(),
      Order: update.get("order")?.oneOf("stop-first", "start-first"),
      FailureAction: update.get("failure_action")?.oneOf("pause", "continue", "rollback"),
      Monitor: update.get("monitor")?.seconds(),
    },
    Restart: restart && {
      Condition: restart.get("condition")?.oneOf("any", "on-failure", "none"),
      Delay: restart.get("delay")?.seconds(),
      MaxAttempts: restart.get("max_attempts")?.count(),
    },
  };
}

function sandboxOf(service: ComposeValue): SandboxFields {
  const grace = service.get("stop_grace_period")?.seconds();
  const hosts = service.get("extra_hosts")?.pairs();
  service.get("logging")?.get("driver")?.oneOf("json-file", "local");
  const log = service.get("logging")?.get("options");
  return {
    Labels: service.get("labels")?.record(),
    Hostname: service.get("hostname")?.text(),
    Domainname: service.get("domainname")?.text(),
    Dns: service.get("dns")?.texts(),
    DnsSearch: service.get("dns_search")?.texts(),
    DnsOptions: service.get("dns_opt")?.texts(),
    ExtraHosts: hosts?.map(([name, address]) => (address === undefined ? name : `${name}:${address}`)),
    Sysctls: service.get("sysctls")?.record(),
    StopSignal: service.get("stop_signal")?.text(),
    StopTimeout: grace && Math.ceil(grace),
    LogConfig: log && { MaxSize: log.get("max-size")?.bytes(), MaxFile: log.get("max-file")?.count() },
  };
}

/** The networks that each node has for itself. */
const networkModes = ["host", "none", "bridge"];

function networksOf(alias: string, service: ComposeValue, { networks }: Declarations): SandboxFields {
  const given = service.get("networks");
  const mode = service.get("network_mode");
  if (mode !== undefined) {
    given?.refuse("a service cannot have both networks and network_mode");
    return { NetworkMode: mode.oneOf(...networkModes) };
  }
  const endpoint = (key: string, place: ComposeValue, aliases: readonly string[] = []) => {
    if (!networks.has(key)) place.refuse(`undefined network ${key}: add it to the file's networks`);
    return { Network: networks.get(key)?.name ?? key, Aliases: [...new Set([alias, ...aliases])] };
  };
  const named =
    given?.form === "mapping"
      ? given.entries().map(([key, value]) => endpoint(key, value, value.get("aliases")?.texts()))
      : (given?.items() ?? []).map((item) => endpoint(item.text(), item));
  const [first = endpoint("default", service), ...others] = named.sort((a, b) =>
    a.Network < b.Network ? -1 : 1,
  );
  // Files for Docker's stacks name the host's network as an external network.
  if (others.length === 0 && networkModes.includes(first.Network)) return { NetworkMode: first.Network };
  return { Networks: [first, ...others] };
}

function portsOf(port: ComposeValue): readonly ServicePort[] {
  if (port.form !== "mapping")
    return port.parse((text) => publishedPorts(text.replace(/^0\.0\.0\.0:/, ""))) ?? [];
  const Published = port.get("published")?.count() ?? 0;
  const Target = (port.get("target") ?? port.refuse("a port needs a target"))?.count();
  const Protocol = port.get("protocol")?.oneOf("tcp", "udp", "sctp") ?? "tcp";
  const Mode = port.get("mode")?.oneOf("ingress", "host") ?? "ingress";
  return Target === undefined ? [] : [{ Published, Target, Protocol, Mode }];
}
