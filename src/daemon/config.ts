import { readFileSync } from "node:fs";
import { isAbsolute } from "node:path";
import { z } from "zod";
import { helperNamePattern } from "../containers/images/index.ts";
import {
  decodeUserText,
  messageOf,
  parseAddress,
  parseInterfaceAddress,
  parsePrefix,
  WeftError,
} from "../core/index.ts";
import type { ControllerOptions, EngineDirs, PredefinedNetworks } from "../network/cnm/index.ts";

const address = z.string().refine(isAcceptedBy(parseAddress), "must be an IPv4 or IPv6 address");
const subnet = z.string().refine(isAcceptedBy(parseInterfaceAddress), "must be a subnet such as 10.0.0.0/8");
const bridgeAddress = z
  .string()
  .refine(isAcceptedBy(parseInterfaceAddress), "must be an address in CIDR notation, such as 172.20.0.1/16");

/**
 * The schema of the daemon's JSON config file. Keys shared with Docker's daemon.json have the same meaning
 * (https://docs.docker.com/reference/cli/dockerd/#daemon-configuration-file). weft-specific keys start with
 * `weft-`.
 */
export const DaemonConfig = z.strictObject({
  "default-address-pools": z
    .array(z.strictObject({ base: subnet, size: z.number().int().min(1).max(128) }))
    .default([])
    .describe("Address pools for networks created without an explicit subnet."),
  "default-network-opts": z
    .record(z.string(), z.record(z.string(), z.string()))
    .default({})
    .describe("Default driver options for new networks, keyed by driver."),
  bip: bridgeAddress.optional().describe("IPv4 address of the default `bridge` network, in CIDR notation."),
  bip6: bridgeAddress.optional().describe("IPv6 address of the default `bridge` network, in CIDR notation."),
  "fixed-cidr": subnet
    .optional()
    .describe("IPv4 range for container addresses on the default `bridge` network."),
  "fixed-cidr-v6": subnet
    .optional()
    .describe("IPv6 range for container addresses on the default `bridge` network."),
  "default-gateway": address
    .optional()
    .describe("IPv4 gateway for containers on the default `bridge` network. Defaults to the bridge address."),
  "default-gateway-v6": address
    .optional()
    .describe("IPv6 gateway for containers on the default `bridge` network. Defaults to the bridge address."),
  bridge: z.literal("none").optional().describe("Set to `none` to remove the default `bridge` network."),
  ipv6: z.boolean().default(false).describe("Enable IPv6 on the default `bridge` network."),
  mtu: z
    .number()
    .int()
    .min(68)
    .max(65_535)
    .optional()
    .describe("MTU of the default `bridge` network, in bytes."),
  icc: z
    .boolean()
    .default(true)
    .describe("Allow inter-container communication on the default `bridge` network."),
  ip: address.optional().describe("Default host IP for ports published on the default `bridge` network."),
  "ip-masq": z
    .boolean()
    .default(true)
    .describe("Enable IP masquerading for outbound traffic from the default `bridge` network."),
  dns: z
    .array(address)
    .default([])
    .describe("Default DNS servers for containers. Overrides the host's settings."),
  "dns-search": z
    .array(z.string())
    .default([])
    .describe("Default DNS search domains for containers. Overrides the host's settings."),
  "dns-opts": z
    .array(z.string())
    .default([])
    .describe("Default DNS resolver options for containers. Overrides the host's settings."),
  "host-gateway-ips": z
    .array(address)
    .max(2)
    .default([])
    .describe("IP addresses that `host-gateway` resolves to in `--add-host`."),
  "log-level": z
    .enum(["trace", "debug", "info", "warn", "error", "fatal"])
    .default("info")
    .describe("Minimum log level for the daemon."),
  "log-opts": z
    .strictObject({
      "max-size": z
        .string()
        .regex(/^[1-9][0-9]{0,8}[kmg]?$/, "must be a size such as 10m")
        .optional(),
      "max-file": z
        .string()
        .regex(/^[1-9][0-9]?$/, "must be a number from 1 to 99")
        .optional(),
    })
    .default({})
    .describe("Log retention limits for each container."),
  "registry-mirrors": z
    .array(z.string().regex(/^https?:\/\/[^/\s@]+\/?$/, "must be a URL such as https://mirror.example.org"))
    .default([])
    .describe("Registry mirrors to try before pulling from Docker Hub."),
  "insecure-registries": z
    .array(
      z
        .string()
        .refine(
          (text) =>
            /\/\d+$/.test(text) ? isAcceptedBy(parsePrefix)(text) : /^(https?:\/\/)?[^/\s@]+\/?$/.test(text),
          "must be HOST:PORT or a subnet such as 10.0.0.0/8",
        ),
    )
    .default([])
    .describe(
      "Registries allowed to use plain HTTP or an untrusted certificate, as `HOST:PORT` or a subnet.",
    ),
  "weft-credential-helpers": z
    .record(
      z.string(),
      z.string().regex(helperNamePattern, "must be the NAME in docker-credential-NAME, such as ecr-login"),
    )
    .refine(
      (helpers) => Object.keys(helpers).every((registry) => /^[\w.:[\]-]+$/.test(registry)),
      "each key must be a registry's HOST or HOST:PORT",
    )
    .default({})
    .describe("[Credential helpers](images.md#credential-helpers) to run for pulls, keyed by registry."),
  group: z.string().default("weft").describe("Group that can access the daemon socket."),
  "read-only-group": z
    .string()
    .default("weft-readonly")
    .describe("Group that has [read-only access](security.md#read-only-access)."),
  "metrics-addr": z
    .string()
    .regex(/^127\.0\.0\.1:[0-9]{1,5}$/, "must be 127.0.0.1:PORT")
    .refine((text) => Number(text.split(":")[1]) <= 65_535, "port must be at most 65535")
    .optional()
    .describe("Address to serve metrics on, in addition to the daemon socket."),
  "weft-cni-dir": z
    .string()
    .refine(isAbsolute, "must be an absolute path")
    .optional()
    .describe(
      "Directory where container engines look for CNI networks, usually `/etc/cni/net.d`. weft writes one file per network there.",
    ),
  "weft-netavark-dir": z
    .string()
    .refine(isAbsolute, "must be an absolute path")
    .optional()
    .describe(
      "Directory where Podman 5 looks for networks, usually `/etc/containers/networks`. weft writes one file per network there.",
    ),
  "weft-drivers": z
    .array(z.string().refine(isAbsolute, "must be an absolute path"))
    .default([])
    .describe("JavaScript modules to load as network drivers. They run inside the daemon as root."),
  "weft-plugin-timeout": z
    .number()
    .min(1)
    .max(600)
    .default(30)
    .describe("Timeout for network and IPAM plugin requests, in seconds."),
  "weft-self-repair": z
    .boolean()
    .default(true)
    .describe(
      "Automatically repair weft's network configuration on the host when another process changes it.",
    ),
  "fast-path": z
    .boolean()
    .default(false)
    .describe("Forward established TCP connections with eBPF. See [the fast path](../guides/fast-path.md)."),
  "weft-keep-bridge-netfilter": z
    .boolean()
    .default(false)
    .describe(
      "Keep bridge-nf-call-iptables enabled. By default, weft disables it when nothing else needs it.",
    ),
});
export type DaemonConfig = z.infer<typeof DaemonConfig>;

/** The configuration used when there is no config file. */
export const defaultConfig: DaemonConfig = DaemonConfig.parse({});

/** Reads a config file. Throws INVALID_CONFIG, listing each invalid key and what it accepts. */
export function readConfig(path: string): DaemonConfig {
  let text: string;
  try {
    text = decodeUserText(readFileSync(path));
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

export function controllerOptions(config: DaemonConfig): Omit<ControllerOptions, "root"> {
  return {
    defaultAddressPools: config["default-address-pools"],
    defaultNetworkOptions: config["default-network-opts"],
    hostGatewayAddresses: config["host-gateway-ips"],
    nameservers: config.dns,
    fastPath: config["fast-path"],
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
