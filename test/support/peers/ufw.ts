/** Inbound traffic to allow in addition to the firewall's defaults. */
export interface AllowedPorts {
  /** Host TCP ports that are open to any source. Defaults to 22. */
  readonly tcpPorts?: readonly number[];
}

export interface UfwSettings extends AllowedPorts {
  /** The forward policy, as in `ufw default reject routed`. Defaults to "deny". */
  readonly routed?: "deny" | "reject";
  /** Whether to log blocked forwarded packets, as with `ufw logging low`. */
  readonly logs?: boolean;
}

/** The parts of a ufw ruleset that differ between IPv4 and IPv6. */
interface Family {
  /** The chain name prefix. */
  readonly prefix: string;
  readonly before: readonly string[];
  readonly beforeForward: readonly string[];
  /** Rules for packets not addressed to this host. Empty for IPv6, which has no broadcast. */
  readonly notLocal: readonly string[];
}

const ipv4: Family = {
  prefix: "ufw",
  before: [
    "-p icmp --icmp-type 3 -j ACCEPT",
    "-p icmp --icmp-type 11 -j ACCEPT",
    "-p icmp --icmp-type 12 -j ACCEPT",
    "-p icmp --icmp-type 8 -j ACCEPT",
    "-p udp --sport 67 --dport 68 -j ACCEPT",
    "-j ufw-not-local",
    "-d 224.0.0.251 -p udp --dport 5353 -j ACCEPT",
  ],
  beforeForward: [
    "-p icmp --icmp-type 3 -j ACCEPT",
    "-p icmp --icmp-type 11 -j ACCEPT",
    "-p icmp --icmp-type 12 -j ACCEPT",
    "-p icmp --icmp-type 8 -j ACCEPT",
  ],
  notLocal: [
    ...["LOCAL", "MULTICAST", "BROADCAST"].map((type) => `-m addrtype --dst-type ${type} -j RETURN`),
    "-j DROP",
  ],
};

const ipv6: Family = {
  prefix: "ufw6",
  before: [
    ...[1, 2, 3, 4, 128, 133, 134, 135, 136].map((type) => `-p icmpv6 --icmpv6-type ${type} -j ACCEPT`),
    "-s fe80::/10 -d fe80::/10 -p udp --sport 547 --dport 546 -j ACCEPT",
    "-d ff02::fb -p udp --dport 5353 -j ACCEPT",
  ],
  beforeForward: [1, 2, 3, 4, 128].map((type) => `-p icmpv6 --icmpv6-type ${type} -j ACCEPT`),
  notLocal: [],
};

/** Returns iptables-restore input that mimics ufw's filter table, with INPUT and FORWARD set to DROP. */
export function ufwRules(settings: UfwSettings = {}): string {
  return filterTable(ipv4, settings);
}

/** Like {@link ufwRules}, but for ip6tables-restore. */
export function ufw6Rules(settings: UfwSettings = {}): string {
  return filterTable(ipv6, settings);
}

const hooks = ["input", "forward", "output"] as const;
const established = "-m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT";
const invalid = "-m conntrack --ctstate INVALID -j DROP";

/** The ufw chains that each built-in chain calls, in order. `before-*` ends with a jump to `user-*`. */
const stages = (hook: string) => [
  `before-logging-${hook}`,
  `before-${hook}`,
  `after-${hook}`,
  `after-logging-${hook}`,
  `reject-${hook}`,
  `track-${hook}`,
];

function filterTable(
  { prefix, before, beforeForward, notLocal }: Family,
  { tcpPorts = [22], routed = "deny", logs = false }: UfwSettings,
): string {
  const chains = [...hooks.flatMap(stages), ...hooks.map((hook) => `user-${hook}`)];
  if (notLocal.length > 0) chains.push("not-local");
  const append = (chain: string, rules: readonly string[]) =>
    rules.map((rule) => `-A ${prefix}-${chain} ${rule}`);
  const lines = [
    "*filter",
    ":INPUT DROP",
    ":FORWARD DROP",
    ":OUTPUT ACCEPT",
    ...chains.map((chain) => `:${prefix}-${chain} -`),
    ...hooks.flatMap((hook) => stages(hook).map((stage) => `-A ${hook.toUpperCase()} -j ${prefix}-${stage}`)),
    ...append("before-input", [
      "-i lo -j ACCEPT",
      established,
      invalid,
      ...before,
      `-j ${prefix}-user-input`,
    ]),
    ...append("before-forward", [established, ...beforeForward, `-j ${prefix}-user-forward`]),
    ...append("before-output", ["-o lo -j ACCEPT", established, `-j ${prefix}-user-output`]),
    ...append("after-logging-forward", logs ? ["-m limit --limit 3/min -j LOG"] : []),
    ...append("reject-forward", routed === "reject" ? ["-j REJECT"] : []),
    ...append("not-local", notLocal),
    ...append(
      "after-input",
      ["udp --dport 137", "udp --dport 138", "tcp --dport 139", "tcp --dport 445"].map(
        (what) => `-p ${what} -j DROP`,
      ),
    ),
    ...append(
      "track-output",
      ["tcp", "udp"].map((protocol) => `-p ${protocol} -m conntrack --ctstate NEW -j ACCEPT`),
    ),
    ...append(
      "user-input",
      tcpPorts.map((port) => `-p tcp --dport ${port} -j ACCEPT`),
    ),
    "COMMIT",
  ];
  return `${lines.join("\n")}\n`;
}
