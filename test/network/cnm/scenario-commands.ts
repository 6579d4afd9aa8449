import type { KernelObject } from "../../../src/linux/kernel/index.ts";
import type { DefaultBridge, Endpoint, NetworkOptions, Sandbox } from "../../../src/network/cnm/index.ts";
import type { StableNames } from "./records/state-dump.ts";
import type { World } from "./world.ts";

/** A parsed command line: positional arguments and the values of repeatable flags like `--name`. */
interface Argv {
  readonly positional: readonly string[];
  readonly flags: ReadonlyMap<string, readonly string[]>;
}

const switches = [
  "ipv6",
  "no-ipv4",
  "internal",
  "force",
  "host",
  "publish-all",
  "none",
  "config-only",
  "attachable",
];

function parseLine(line: string): Argv {
  const tokens = [...line.matchAll(/"([^"]*)"|(\S+)/g)].map(([, quoted, bare]) => quoted ?? bare ?? "");
  const positional: string[] = [];
  const flags = new Map<string, string[]>();
  for (let i = 0; i < tokens.length; i++) {
    const token = tokens[i] ?? "";
    if (!token.startsWith("--")) {
      positional.push(token);
      continue;
    }
    const name = token.slice(2);
    const value = switches.includes(name) ? "true" : (tokens[++i] ?? "");
    flags.set(name, [...(flags.get(name) ?? []), value]);
  }
  return { positional, flags };
}

function one(argv: Argv, name: string): string | undefined {
  return argv.flags.get(name)?.at(-1);
}

function pairs(argv: Argv, name: string): Record<string, string> {
  const entries = (argv.flags.get(name) ?? []).map((text): [string, string] => {
    const [key = "", ...rest] = text.split("=");
    return [key, rest.join("=")];
  });
  return Object.fromEntries(entries);
}

/** Returns `{ [key]: value }`, or an empty object if the value is undefined. */
function maybe<K extends string, V>(key: K, value: V | undefined): { readonly [P in K]?: V } {
  // TypeScript widens a computed key of a generic type to string.
  return value === undefined ? {} : ({ [key]: value } as { readonly [P in K]: V });
}

/** Runs one command from a test scenario and returns its output lines. */
export async function runCommand(world: World, names: StableNames, line: string): Promise<readonly string[]> {
  const argv = parseLine(line);
  const [verb = "", ...rest] = argv.positional;
  const command = commands[verb] ?? commands[`${verb} ${rest[0]}`];
  if (command === undefined) throw new Error(`unknown command: ${line}`);
  const args = commands[verb] === undefined ? rest.slice(1) : rest;
  return (await command(world, { ...argv, positional: args }, names)) ?? [];
}

type Command = (world: World, argv: Argv, names: StableNames) => Promise<readonly string[] | undefined>;

/** Wraps a scenario command that prints nothing. */
function silent(work: (world: World, argv: Argv, names: StableNames) => unknown): Command {
  return async (world, argv, names) => {
    await work(world, argv, names);
    return undefined;
  };
}

function arg(argv: Argv, index: number): string {
  const word = argv.positional[index];
  if (word === undefined) throw new Error(`argument ${index + 1} is missing`);
  return word;
}

function endpointAt(world: World, argv: Argv): Endpoint {
  return world.controller.network(arg(argv, 0)).endpoint(arg(argv, 1));
}

function networkOptions(argv: Argv): NetworkOptions {
  const subnets = (argv.flags.get("subnet") ?? []).map((subnet) => ({
    subnet,
    ...(subnet.includes(":") ? {} : maybe("gateway", one(argv, "gateway"))),
    ...(subnet.includes(":") ? {} : maybe("ipRange", one(argv, "ip-range"))),
    ...(subnet.includes(":") ? {} : { auxAddresses: pairs(argv, "aux") }),
  }));
  return {
    ipv6: argv.flags.has("ipv6"),
    ipv4: !argv.flags.has("no-ipv4"),
    internal: argv.flags.has("internal"),
    ...(argv.flags.has("opt") ? { options: pairs(argv, "opt") } : {}),
    ...(argv.flags.has("label") ? { labels: pairs(argv, "label") } : {}),
    ...(argv.flags.has("config-only") ? { configOnly: true } : {}),
    ...(argv.flags.has("attachable") ? { attachable: true } : {}),
    ...maybe("configFrom", one(argv, "config-from")),
    ...maybe("scope", one(argv, "scope")),
    ipam: { subnets },
  };
}

/** Parses repeated `--set name=value` flags, or `--none` to disable the bridge. */
function bridgeSettings(argv: Argv): DefaultBridge | "none" {
  if (argv.flags.has("none")) return "none";
  const read = (text: string) => (/^(true|false|[0-9]+)$/.test(text) ? JSON.parse(text) : text);
  return Object.fromEntries(Object.entries(pairs(argv, "set")).map(([name, text]) => [name, read(text)]));
}

function joinOptions(argv: Argv) {
  const priority = one(argv, "priority");
  return {
    ...maybe("priority", priority === undefined ? undefined : Number(priority)),
    ...maybe("interfaceName", one(argv, "ifname")),
  };
}

function endpointOptions(argv: Argv) {
  return {
    ...maybe("ipv4Address", one(argv, "ip")),
    ...maybe("macAddress", one(argv, "mac")),
    ...maybe("ipv6Address", one(argv, "ip6")),
    ...maybe("aliases", argv.flags.get("alias")),
    ...maybe("linkLocalAddresses", argv.flags.get("link-local")),
    options: pairs(argv, "opt"),
  };
}

function createSandbox({ controller }: World, argv: Argv): Promise<Sandbox> {
  return controller.createSandbox(arg(argv, 0), {
    ...maybe("hostname", one(argv, "hostname")),
    ...maybe("domainName", one(argv, "domain")),
    ...maybe("dns", argv.flags.get("dns")),
    ...maybe("dnsSearch", argv.flags.get("search")),
    ...maybe("dnsOptions", argv.flags.get("dns-opt")),
    ...maybe("ports", argv.flags.get("publish")),
    ...maybe("exposedPorts", argv.flags.get("expose")),
    publishAll: argv.flags.has("publish-all"),
    extraHosts: pairs(argv, "add-host"),
    sysctls: pairs(argv, "sysctl"),
    hostNetns: argv.flags.has("host"),
  });
}

async function drift(world: World): Promise<readonly string[]> {
  const drifts = await world.controller.drift();
  const lines = drifts
    .map((one) => `${one.drift}: ${one.identity.replace(world.paths.run, "").replace(world.paths.root, "")}`)
    .sort();
  return lines.length === 0 ? ["no drift"] : lines;
}

const commands: Readonly<Record<string, Command>> = {
  "network create": silent((world, argv) =>
    world.controller.createNetwork(arg(argv, 0), arg(argv, 1), networkOptions(argv)),
  ),
  predefined: silent((world, argv) => world.controller.ensurePredefined({ bridge: bridgeSettings(argv) })),
  "network delete": silent((world, argv) => world.controller.network(arg(argv, 0)).delete()),
  "endpoint create": silent((world, argv) =>
    world.controller.network(arg(argv, 0)).createEndpoint(arg(argv, 1), endpointOptions(argv)),
  ),
  "endpoint delete": silent((world, argv) =>
    endpointAt(world, argv).delete({ force: argv.flags.has("force") }),
  ),
  "sandbox create": silent(createSandbox),
  "sandbox delete": silent((world, argv) => world.controller.sandbox(arg(argv, 0)).delete()),
  join: silent((world, argv) =>
    endpointAt(world, argv).join(world.controller.sandbox(arg(argv, 2)), joinOptions(argv)),
  ),
  leave: silent((world, argv) => endpointAt(world, argv).leave()),
  connect: silent((world, argv) =>
    world.controller.sandbox(arg(argv, 1)).connect(world.controller.network(arg(argv, 0)), {
      ...maybe("name", one(argv, "name")),
      ...endpointOptions(argv),
      ...joinOptions(argv),
    }),
  ),
  restart: silent((world) => world.restart()),
  kill: silent((world, argv) => {
    const port = one(argv, "take-port");
    return world.kill(port === undefined ? undefined : () => world.hand.takePort(Number(port)));
  }),
  purge: silent(async (world) => {
    await world.controller.purge();
    await world.open();
  }),
  drift,
  repair: async (world) => {
    const failures = await world.controller.repair();
    return failures.map(({ what, error }) => `not repaired: ${what}: ${String(error)}`);
  },
  // Print sandbox sysctls on request, because the state dump leaves them out.
  sysctl: async (world, argv) => {
    const netns = world.controller.sandbox(arg(argv, 0)).key;
    const lookUp = argv.positional
      .slice(1)
      .map((key): KernelObject => ({ kind: "sysctl", netns, key, value: "" }));
    const found = await world.bare.kernel.read({ namespaces: [], lookUp });
    return found
      .flatMap(({ object }) => (object.kind === "sysctl" ? [`${object.key} = ${object.value}`] : []))
      .sort();
  },
  "host add-bridge": silent((world, argv) => world.hand.addBridge(arg(argv, 0))),
  "host add-veth": silent((world, argv) => world.hand.addVeth(arg(argv, 0))),
  "host add-marked-bridge": silent((world, argv) => world.hand.addMarkedBridge(arg(argv, 0))),
  "host add-uplink": silent((world, argv) => world.hand.addUplink(arg(argv, 0))),
  "host add-vlan": silent((world, argv) =>
    world.hand.addVlan(arg(argv, 0), arg(argv, 1), Number(arg(argv, 2))),
  ),
  "host enslave": silent((world, argv) => world.hand.enslave(arg(argv, 0), arg(argv, 1))),
  "host release": silent((world, argv) => world.hand.enslave(arg(argv, 0), undefined)),
  "host set-mtu": silent((world, argv) => world.hand.setMtu(arg(argv, 0), Number(arg(argv, 1)))),
  "host delete-link": silent((world, argv, names) => world.hand.deleteLink(names.real(arg(argv, 0)))),
  "host add-address": silent((world, argv, names) =>
    world.hand.addAddress(names.real(arg(argv, 0)), arg(argv, 1)),
  ),
  "host flush-nft": silent((world) => world.hand.flushNftables()),
  "host sysctl": silent((world, argv) => world.hand.setSysctl(arg(argv, 0), arg(argv, 1))),
  "host give-up-port": silent((world, argv) => world.hand.freePort(Number(arg(argv, 0)))),
  "host write": silent((world, argv) => {
    const { files } = world.controller.sandbox(arg(argv, 0));
    const file = files.find(({ source }) => source.endsWith(`/${arg(argv, 1)}`));
    world.hand.writeFile(file?.source ?? "", `${arg(argv, 2)}\n`);
  }),
};
