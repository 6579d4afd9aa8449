import type { Attachment } from "../attach-client.ts";

/**
 * CNI error codes (https://www.cni.dev/docs/spec/#error; for `notReady`, see #status-check-plugin-status).
 * Codes 100 and above are plugin-specific.
 */
export const cniCodes = {
  incompatibleVersion: 1,
  unknownContainer: 3,
  invalidEnvironment: 4,
  undecodable: 6,
  invalidConfig: 7,
  tryAgainLater: 11,
  notReady: 50,
  failed: 100,
} as const;

/** An error with a CNI error code to return to the engine. */
export class CniError extends Error {
  override readonly name = "CniError";
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/** The subset of the CNI network configuration that weft reads. */
export interface CniConfig {
  readonly cniVersion: string;
  /** The name of the weft network. */
  readonly name: string;
  /** Capability arguments supplied by the engine (https://www.cni.dev/docs/conventions/). */
  readonly runtimeConfig?: {
    readonly portMappings?: readonly PortMapping[];
    /** Keyed by network name. */
    readonly aliases?: Readonly<Record<string, string[]>>;
    readonly ips?: readonly string[];
    readonly mac?: string;
    readonly dns?: {
      readonly servers?: string[];
      readonly searches?: string[];
      readonly options?: string[];
    };
  };
  readonly args?: {
    readonly cni?: { readonly labels?: readonly { readonly key: string; readonly value: string }[] };
  };
  readonly prevResult?: CniResult;
  readonly "cni.dev/valid-attachments"?: readonly {
    readonly containerID: string;
    readonly ifname: string;
  }[];
}

export interface PortMapping {
  readonly hostPort: number;
  readonly containerPort: number;
  readonly protocol?: string;
  readonly hostIP?: string;
}

/** The result of ADD (https://www.cni.dev/docs/spec/#add-success). */
export interface CniResult {
  readonly cniVersion?: string;
  readonly interfaces?: readonly {
    readonly name: string;
    readonly mac?: string;
    readonly sandbox?: string;
  }[];
  readonly ips?: readonly {
    /** In CIDR notation. */
    readonly address: string;
    readonly gateway?: string;
    /** The index of the address's interface in `interfaces`. */
    readonly interface?: number;
    /** Removed in CNI 1.0. */
    readonly version?: "4" | "6";
  }[];
  readonly routes?: readonly object[];
  readonly dns?: object;
}

/** An attachment with its parsed CNI_ARGS. */
export interface CniAttachment extends Attachment {
  readonly args: Readonly<Record<string, string>>;
}

const supportedVersion = /^(0\.3\.1|0\.4\.0|1\.[01]\.0)$/;

/** Parses a network configuration. Throws CniError. */
export function readConfig(text: string): CniConfig {
  let config: CniConfig;
  try {
    config = JSON.parse(text);
  } catch {
    throw new CniError(cniCodes.undecodable, "the network configuration on standard input is not valid JSON");
  }
  if (typeof config?.name !== "string" || config.name === "")
    throw new CniError(cniCodes.invalidConfig, 'the network configuration must set "name" to a weft network');
  if (!supportedVersion.test(config.cniVersion))
    throw new CniError(
      cniCodes.incompatibleVersion,
      `unsupported cniVersion ${JSON.stringify(config.cniVersion)}. Use 0.3.1, 0.4.0, 1.0.0 or 1.1.0`,
    );
  return config;
}

/** Reads the attachment from the CNI_* environment variables. Throws CniError. */
export function readAttachment(env: Readonly<Record<string, string | undefined>>): CniAttachment {
  const { CNI_CONTAINERID: container = "", CNI_IFNAME: ifname = "", CNI_NETNS: netns = "" } = env;
  for (const [name, value] of Object.entries({ CNI_CONTAINERID: container, CNI_IFNAME: ifname }))
    if (value === "") throw new CniError(cniCodes.invalidEnvironment, `${name} is not set`);
  return { container, ifname, netns, args: readArgs(env.CNI_ARGS ?? "") };
}

/** The keys of CNI_ARGS that Podman, nerdctl and Kubernetes send. */
const knownArgs =
  /^(IgnoreUnknown|IP|MAC|NERDCTL_CNI_DHCP_HOSTNAME|K8S_POD_(NAME|NAMESPACE|UID|INFRA_CONTAINER_ID))$/;

/** Parses `KEY=VALUE;KEY=VALUE`. */
function readArgs(text: string): Readonly<Record<string, string>> {
  const args = Object.fromEntries(
    text
      .split(";")
      .filter((pair) => pair !== "")
      .map((pair) => {
        const [, key, value] = /^([^=]+)=(.*)$/.exec(pair) ?? [];
        if (key !== undefined && value !== undefined) return [key, value];
        throw new CniError(
          cniCodes.invalidEnvironment,
          `invalid CNI_ARGS: ${JSON.stringify(pair)} should be KEY=VALUE`,
        );
      }),
  );
  const unknown = Object.keys(args).find((key) => !knownArgs.test(key));
  if (unknown === undefined || /^(1|t|true)$/i.test(args.IgnoreUnknown ?? "")) return args;
  throw new CniError(
    cniCodes.invalidEnvironment,
    `unknown key ${JSON.stringify(unknown)} in CNI_ARGS. Remove it, or add IgnoreUnknown=1`,
  );
}
