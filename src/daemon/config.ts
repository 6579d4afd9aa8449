import { readFileSync } from "node:fs";
import { isAbsolute } from "node:path";
import { z } from "zod";
import { messageOf, parseAddress, parseInterfaceAddress, parsePrefix, WeftError } from "../core/index.ts";
import type { ControllerOptions, EngineDirs, PredefinedNetworks } from "../network/cnm/index.ts";

const address = z.string().refine(isAcceptedBy(parseAddress), "it should be an IPv4 or IPv6 address");
const subnet = z
  .string()
  .refine(isAcceptedBy(parseInterfaceAddress), "it should be a subnet such as 10.0.0.0/8");
const bridgeAddress = z
  .string()
  .refine(
    isAcceptedBy(parseInterfaceAddress),
    "it should be an address with its prefix length, such as 172.20.0.1/16",
  );

/**
 * The schema of the daemon's JSON config file. Keys shared with Docker's daemon.json have the same meaning
 * (https://docs.docker.com/reference/cli/dockerd/#daemon-configuration-file). weft-specific keys start with
 * `weft-`.
 */
export const DaemonConfig = z.strictObject({
  "default-address-pools": z
    .array(z.strictObject({ base: subnet, size: z.number().int().min(1).max(128) }))
    .default([])
    .describe("Address pools from which weft chooses subnets for networks without one."),
  "default-network-opts": z
    .record(z.string(), z.record(z.string(), z.string()))
    .default({})
    .describe("Driver options of new networks, by driver."),
  bip: bridgeAddress.optional().describe("The IPv4 address of the network `bridge`, with its prefix length."),
  bip6: bridgeAddress
    .optional()
    .describe("The IPv6 address of the network `bridge`, with its prefix length."),
  "fixed-cidr": subnet
    .optional()
    .describe("The part of the IPv4 subnet from which endpoints of the network `bridge` get addresses."),
  "fixed-cidr-v6": subnet
    .optional()
    .describe("The part of the IPv6 subnet from which endpoints of the network `bridge` get addresses."),
  "default-gateway": address
    .optional()
    .describe("The IPv4 gateway of endpoints on the network `bridge`, instead of the bridge itself."),
  "default-gateway-v6": address
    .optional()
    .describe("The IPv6 gateway of endpoints on the network `bridge`, instead of the bridge itself."),
  bridge: z.literal("none").optional().describe("`none` removes the network `bridge`."),
  ipv6: z.boolean().default(false).describe("Whether the network `bridge` has IPv6."),
  mtu: z.number().int().min(68).max(65_535).optional().describe("The MTU of the network `bridge` in bytes."),
  icc: z
    .boolean()
    .default(true)
    .describe("Whether endpoints of the network `bridge` may talk to each other."),
  ip: address
    .optional()
    .describe("The host's address for published ports of the network `bridge` that name no address."),
  "ip-masq": z
    .boolean()
    .default(true)
    .describe("Whether packets from the network `bridge` to the outside get the host's address."),
  dns: z
    .array(address)
    .default([])
    .describe("DNS servers for sandboxes that name none, instead of the host's."),
  "dns-search": z
    .array(z.string())
    .default([])
    .describe("Search domains for sandboxes that name none, instead of the host's."),
  "dns-opts": z
    .array(z.string())
    .default([])
    .describe("Resolver options for sandboxes that name none, instead of the host's."),
  "host-gateway-ips": z
    .array(address)
    .max(2)
    .default([])
    .describe("The addresses that `host-gateway` stands for in `--add-host`."),
  "log-level": z
    .enum(["trace", "debug", "info", "warn", "error", "fatal"])
    .default("info")
    .describe("The lowest level of messages in the daemon's log."),
  "log-opts": z
    .strictObject({
      "max-size": z
        .string()
        .regex(/^[1-9][0-9]{0,8}[kmg]?$/, "it should be bytes, such as 10m")
        .optional(),
      "max-file": z
        .string()
        .regex(/^[1-9][0-9]?$/, "it should be a number of files, 1 to 99")
        .optional(),
    })
    .default({})
    .describe("How much output of each sandbox's command to keep."),
  "registry-mirrors": z
    .array(z.string().regex(/^https?:\/\/[^/\s@]+\/?$/, "it should be like https://mirror.example.org"))
    .default([])
    .describe("Registries that weft asks for the images of Docker Hub, before it asks Docker Hub."),
  "insecure-registries": z
    .array(
      z
        .string()
        .refine(
          (text) =>
            /\/\d+$/.test(text) ? isAcceptedBy(parsePrefix)(text) : /^(https?:\/\/)?[^/\s@]+\/?$/.test(text),
          "it should be HOST:PORT, or a subnet such as 10.0.0.0/8",
        ),
    )
    .default([])
    .describe("Registries that may speak plain HTTP or have any certificate, as `HOST:PORT` or as a subnet."),
  group: z.string().default("weft").describe("The group whose members may use the daemon's socket."),
  "metrics-addr": z
    .string()
    .regex(/^127\.0\.0\.1:[0-9]{1,5}$/, "it should be 127.0.0.1:PORT")
    .refine((text) => Number(text.split(":")[1]) <= 65_535, "the port should be 65535 or less")
    .optional()
    .describe("An address that serves metrics, in addition to the socket."),
  "weft-cni-dir": z
    .string()
    .refine(isAbsolute, "it should be an absolute path")
    .optional()
    .describe(
      "The folder in which container engines look for CNI networks, usually `/etc/cni/net.d`. weft writes a file for each of its networks there.",
    ),
  "weft-netavark-dir": z
    .string()
    .refine(isAbsolute, "it should be an absolute path")
    .optional()
    .describe(
      "The folder in which Podman 5 looks for networks, usually `/etc/containers/networks`. weft writes a file for each of its networks there.",
    ),
  "weft-drivers": z
    .array(z.string().refine(isAbsolute, "it should be an absolute path"))
    .default([])
    .describe("JavaScript modules that each make a network driver. They run in the daemon, as root."),
  "weft-plugin-timeout": z
    .number()
    .min(1)
    .max(600)
    .default(30)
    .describe("How long a network or IPAM plugin may take for an answer, in seconds."),
  "weft-self-repair": z
    .boolean()
    .default(true)
    .describe("Whether to repair weft's objects on the host when other programs change them."),
  "weft-keep-bridge-netfilter": z
    .boolean()
    .default(false)
    .describe(
      "Whether to keep bridge-nf-call-iptables on. By default weft turns it off when no other program needs it.",
    ),
});
export type DaemonConfig = z.infer<typeof DaemonConfig>;

/** The configuration used when there is no config file. */
export const defaultConfig: DaemonConfig = DaemonConfig.parse({});

/** Reads a config file. Throws INVALID_CONFIG, listing each invalid key and what it accepts. */
export function readConfig(path: string): DaemonConfig {
  let text: string;
  try {
    text = readFileSync(path, "utf8");
  } catch (error) {
    throw new WeftError("INVALID_CONFIG", `cannot read ${path}: ${messageOf(error)}`, { cause: error });
  }
  return parseConfig(text, path);
}

/** Parses a JSON config. `where` identifies the source in error messages. Throws INVALID_CONFIG. */
export function parseConfig(text: string, where: string): DaemonConfig {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw new WeftError("INVALID_CONFIG", `${where} is not valid JSON: ${messageOf(error)}`, {
      cause: error,
    });
  }
  const result = DaemonConfig.safeParse(value);
  if (result.success) return result.data;
  throw new WeftError("INVALID_CONFIG", `${where}: ${result.error.issues.map(issueText).join("; ")}`);
}

function issueText(issue: z.core.$ZodIssue): string {
  const path = issue.path.join(".");
  if (issue.code === "unrecognized_keys") {
    const keys = issue.keys.map((key) => JSON.stringify(key)).join(", ");
    const where = path === "" ? "" : ` in ${path}`;
    return `unknown key ${keys}${where}`;
  }
  return path === "" ? issue.message : `${path}: ${issue.message}`;
}

/** Turns a parser that throws into a predicate. */
function isAcceptedBy(parse: (text: string) => unknown): (text: string) => boolean {
  return (text) => {
    try {
      parse(text);
      return true;
    } catch {
      return false;
    }
  };
}

/** Converts the daemon config to controller options. */
export function controllerOptions(config: DaemonConfig): Omit<ControllerOptions, "root"> {
  return {
    defaultAddressPools: config["default-address-pools"],
    defaultNetworkOptions: config["default-network-opts"],
    hostGatewayAddresses: config["host-gateway-ips"],
    nameservers: config.dns,
    selfRepair: config["weft-self-repair"],
    keepBridgeNetfilter: config["weft-keep-bridge-netfilter"],
    engineDirs: engineDirsOf(config),
  };
}

/** Returns the configuration of the predefined networks. */
export function predefinedNetworks(config: DaemonConfig): PredefinedNetworks {
  if (config.bridge === "none") return { bridge: "none" };
  const { bip, bip6, ip, mtu, icc, ipv6 } = config;
  const settings = {
    bip,
    bip6,
    ip,
    mtu,
    "fixed-cidr": config["fixed-cidr"],
    "fixed-cidr-v6": config["fixed-cidr-v6"],
    "default-gateway": config["default-gateway"],
    "default-gateway-v6": config["default-gateway-v6"],
  };
  const present = Object.fromEntries(Object.entries(settings).filter(([, value]) => value !== undefined));
  return { bridge: { ...present, icc, ipv6, "ip-masq": config["ip-masq"] } };
}

/** Returns the configured directories for CNI and netavark network files. */
export function engineDirsOf(config: DaemonConfig): EngineDirs {
  return { cni: config["weft-cni-dir"], netavark: config["weft-netavark-dir"] };
}
