import type { InvalidCase } from "./invalid-case.ts";

export const invalidSandboxes: readonly InvalidCase[] = [
  ["an empty sandbox name", (c) => c.createSandbox(""), "INVALID_NAME", /^invalid container name/],
  [
    "a second sandbox for a container",
    (c) => c.createSandbox("c1"),
    "SANDBOX_EXISTS",
    /^a sandbox for container c1 already exists$/,
  ],
  [
    "a duplicate sandbox ID",
    (c) => c.createSandbox("c", { id: c.sandbox("c1").id }),
    "SANDBOX_EXISTS",
    /^sandbox [0-9a-f]{64} already exists for container c1$/,
  ],
  [
    "a bad hostname",
    (c) => c.createSandbox("c", { hostname: "-x" }),
    "INVALID_NAME",
    /^invalid hostname "-x"/,
  ],
  [
    "a long hostname",
    (c) => c.createSandbox("c", { hostname: "x".repeat(65) }),
    "INVALID_NAME",
    /at most 64/,
  ],
  [
    "a bad domain",
    (c) => c.createSandbox("c", { domainName: "a..b" }),
    "INVALID_NAME",
    /^invalid domain name/,
  ],
  [
    "an extra host with a space",
    (c) => c.createSandbox("c", { extraHosts: { "a b": "10.0.0.1" } }),
    "INVALID_NAME",
    /^invalid extra host "a b"/,
  ],
  [
    "an extra host with an empty name",
    (c) => c.createSandbox("c", { extraHosts: { "": "10.0.0.1" } }),
    "INVALID_NAME",
    /^invalid extra host: name is empty$/,
  ],
  [
    "an extra host with an invalid address",
    (c) => c.createSandbox("c", { extraHosts: { a: "nowhere" } }),
    "INVALID_ADDRESS",
    /"nowhere"/,
  ],
  [
    "host-gateway without a gateway",
    (c) => c.createSandbox("c", { extraHosts: { host: "host-gateway" } }),
    "INVALID_OPTION",
    /^unable to derive the IP value for host-gateway/,
  ],
  ...[
    "kernel.hostname",
    "net",
    "net.ipv4",
    "net..a",
    "net/ipv4/ip_forward",
    "net.ipv4.conf.../../../kernel",
  ].map(
    (name): InvalidCase => [
      `the sysctl ${name}`,
      (c) => c.createSandbox("c", { sysctls: { [name]: "1" } }),
      "INVALID_OPTION",
      /^sysctl ".*" is not allowed: only net\.\* sysctls are supported$/,
    ],
  ),
  [
    "a per-interface sysctl",
    (c) => c.createSandbox("c", { sysctls: { "net.ipv4.conf.eth0.log_martians": "1" } }),
    "INVALID_OPTION",
    /^sysctl "net\.ipv4\.conf\.eth0\.log_martians" is not allowed\. Set per-interface sysctls with the com\.docker/,
  ],
  [
    "a sysctl in the host namespace",
    (c) => c.createSandbox("c", { hostNetns: true, sysctls: { "net.ipv4.ip_forward": "1" } }),
    "INVALID_OPTION",
    /^sysctl "net\.ipv4\.ip_forward" not allowed in host network namespace$/,
  ],
  [
    "a sysctl in an existing namespace",
    (c) => c.createSandbox("c", { netnsPath: "/proc/self/ns/net", sysctls: { "net.ipv4.ip_forward": "1" } }),
    "INVALID_OPTION",
    /^sysctl "net\.ipv4\.ip_forward" not allowed in an existing network namespace$/,
  ],
  [
    "an empty sysctl value",
    (c) => c.createSandbox("c", { sysctls: { "net.ipv4.ip_forward": "" } }),
    "INVALID_OPTION",
    /^invalid value for sysctl net\.ipv4\.ip_forward/,
  ],
  [
    "a nameserver that is not an IP address",
    (c) => c.createSandbox("c", { dns: ["dns.example"] }),
    "INVALID_ADDRESS",
    /"dns\.example"/,
  ],
  [
    "a search domain with a newline",
    (c) => c.createSandbox("c", { dnsSearch: ["a\nnameserver 192.0.2.66"] }),
    "INVALID_OPTION",
    /^invalid search domain "a\\nnameserver/,
  ],
  [
    "a resolver option with a space",
    (c) => c.createSandbox("c", { dnsOptions: ["a b"] }),
    "INVALID_OPTION",
    /^invalid resolver option "a b"/,
  ],
  [
    "both hostNetns and netnsPath",
    (c) => c.createSandbox("c", { hostNetns: true, netnsPath: "/proc/self/ns/net" }),
    "INVALID_OPTION",
    /cannot use both the host network namespace and a namespace path$/,
  ],
  ["a nonexistent sandbox", async (c) => c.sandbox("c7"), "SANDBOX_NOT_FOUND", /^sandbox c7 not found$/],
  [
    "an endpoint on an exhausted network",
    (c) =>
      c.createSandbox("c", { endpoints: [{ network: c.network("other") }, { network: c.network("full") }] }),
    "NO_AVAILABLE_ADDRESSES",
    /full/,
  ],
];
