/** Maps each `weft doctor` check code to its display name. */
export const checkNames = {
  "address-pools": () => "address pools",
  addresses: (subject) => `addresses on ${subject}`,
  apparmor: () => "AppArmor",
  "bridge-netfilter": () => "bridge netfilter",
  cgroups: () => "cgroups",
  "fast-path": () => "fast path",
  "cluster-ca": () => "cluster: CA",
  "cluster-encryption": () => "cluster: encryption",
  "cluster-etcd": () => "cluster: etcd",
  "cluster-gossip": () => "cluster: gossip",
  "cluster-job": (subject) => `cluster: ${subject}`,
  "cluster-network": (subject) => `cluster: network ${subject}`,
  "cluster-node-state": (subject) => `cluster: node ${subject}`,
  "cluster-node-warning": (subject) => `cluster: node ${subject}`,
  "cluster-probes": () => "cluster: probes",
  "cluster-quorum": () => "cluster: managers",
  "cluster-reachability": () => "cluster",
  "cluster-upgrade": () => "cluster: upgrade",
  "cluster-wireguard": () => "cluster: WireGuard",
  "connection-limit": () => "connection limit",
  container: (subject) => `container ${subject}`,
  daemon: () => "daemon",
  "default-route": () => "default route",
  deploy: (subject) => `stack ${subject}`,
  disk: () => "disk",
  drift: () => "drift",
  egress: (subject) => `default route: ${subject}`,
  engine: (subject) => `engine ${subject}`,
  "exposed-network": (subject) => `exposed network ${subject}`,
  firewall: (subject) => `firewall: ${subject}`,
  floods: (subject) => `flooding on ${subject}`,
  forwarding: (subject) => `forwarding: ${subject}`,
  "gateway-arp": (subject) => `egress from ${subject}`,
  "host-dns": () => "host DNS",
  job: (subject) => subject,
  "kernel-feature": (subject) => `kernel: ${subject}`,
  "kernel-table": (subject) => `kernel table: ${subject}`,
  "name-collision": (subject) => `name ${subject}`,
  "network-route": (subject) => `route to ${subject}`,
  "network-underlay": (subject) => `underlay for ${subject}`,
  "node-connection": (subject) => `connectivity: ${subject}`,
  "node-unchecked": () => "checks",
  "path-mtu": (subject) => `path to ${subject}`,
  policies: (subject) => `policies for ${subject}`,
  "port-conflict": (subject) => `port ${subject}`,
  program: (subject) => subject,
  "published-ports": (subject) => `published ports: ${subject}`,
  service: (subject) => `service ${subject}`,
  trace: () => "trace",
  unchecked: (subject) => subject,
  underlay: (subject) => `underlay: ${subject}`,
  "upstream-dns": () => "upstream DNS",
  webhook: (subject) => `webhook ${subject}`,
} satisfies Record<string, (subject: string) => string>;

export type FindingCode = keyof typeof checkNames;

/** Size limits for the values in a finding's `Args`, since findings are sent between nodes. */
export const argLimits = { characters: 256, items: 32 } as const;

/** Whether a check covers the cluster rather than a single host. */
export function isShared(code: FindingCode): boolean {
  return code.startsWith("cluster-") || ["service", "deploy", "webhook", "node-unchecked"].includes(code);
}
