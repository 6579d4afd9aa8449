import assert from "node:assert/strict";
import { suite, test } from "node:test";
import type { ContainerCreateInput, NetworkCreateInput } from "../../../src/api/index.ts";
import { type ErrorCode, isWeftError } from "../../../src/core/index.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

type ExpectedError = readonly [code: ErrorCode, words: string];

const command = (fields: object = {}) => ({ Command: { Args: ["true"], ...fields } });
const onBridge = (fields: object) => ({ Networks: [{ Network: "bridge", ...fields }], ...command() });
const onNet = (fields: object) => ({ Networks: [{ Network: "net", ...fields }], ...command() });

/** Container requests that fail validation up front, whether or not `start` is set. */
const invalidCreates: readonly (readonly [ContainerCreateInput, ...ExpectedError])[] = [
  [
    { Name: "a b" },
    "INVALID_NAME",
    'invalid container name "a b": must start with a letter or digit and contain only letters, digits and _ . -',
  ],
  [
    { Name: "-x" },
    "INVALID_NAME",
    'invalid container name "-x": must start with a letter or digit and contain only letters, digits and _ . -',
  ],
  [
    { Name: "x".repeat(129) },
    "INVALID_NAME",
    "invalid container name: must be at most 128 characters, got 129",
  ],
  [
    { NetworkMode: "foo" },
    "INVALID_OPTION",
    'invalid network mode "foo": must be host, none or container:CONTAINER',
  ],
  [{ NetworkMode: "container:nobody", ...command() }, "CONTAINER_NOT_FOUND", "no such container: nobody"],
  [
    { NetworkMode: "host", Netns: "/x" },
    "INVALID_OPTION",
    "cannot specify both a network mode and an existing network namespace",
  ],
  [
    { NetworkMode: "host", Networks: [{ Network: "net" }] },
    "INVALID_OPTION",
    "network mode host cannot be combined with other networks",
  ],
  [
    { NetworkMode: "host", Sysctls: { "net.ipv4.ip_forward": "1" }, ...command() },
    "INVALID_OPTION",
    'sysctl "net.ipv4.ip_forward" not allowed in host network namespace',
  ],
  ...(
    [
      [{ Hostname: "x" }, "conflicting options: hostname and the network mode"],
      [{ Dns: ["192.0.2.53"] }, "conflicting options: dns and the network mode"],
      [
        { ExtraHosts: ["x:192.0.2.1"] },
        "conflicting options: custom host-to-IP mapping and the network mode",
      ],
      [{ Ports: ["80"] }, "conflicting options: port publishing and the container type network mode"],
      [{ PublishAllPorts: true }, "conflicting options: port publishing and the container type network mode"],
      [{ ExposedPorts: ["80"] }, "conflicting options: port exposing and the container type network mode"],
      [
        { Sysctls: { "net.ipv4.ip_forward": "1" } },
        `sysctl "net.ipv4.ip_forward" not allowed in another container's network namespace`,
      ],
    ] as const
  ).map(([fields, message]): readonly [ContainerCreateInput, ...ExpectedError] => [
    { NetworkMode: "container:other", ...command(), ...(fields as ContainerCreateInput) },
    "INVALID_OPTION",
    message,
  ]),
  [
    onBridge({ IPv4Address: "172.17.0.9" }),
    "INVALID_OPTION",
    "user-specified IP address is supported on user-defined networks only",
  ],
  [
    onBridge({ Aliases: ["x"] }),
    "INVALID_OPTION",
    "network-scoped aliases are only supported for user-defined networks",
  ],
  [onNet({ IPv4Address: "1.2.3" }), "INVALID_ADDRESS", 'invalid address "1.2.3"'],
  [
    onNet({ IPv6Address: "fd00::1" }),
    "INVALID_IPAM_CONFIG",
    "invalid address fd00::1: IPv6 is not enabled on network net",
  ],
  [
    onNet({ MacAddress: "xx" }),
    "INVALID_MAC",
    'invalid MAC address "xx": expected six hexadecimal bytes (xx:xx:xx:xx:xx:xx)',
  ],
  [
    onNet({ LinkLocalIPs: ["10.0.0.1"] }),
    "INVALID_OPTION",
    'invalid link local IP address "10.0.0.1": must be in 169.254.0.0/16 or fe80::/64',
  ],
  [
    onNet({ Aliases: ["a b"] }),
    "INVALID_NAME",
    'invalid alias name "a b": must start with a letter or digit and contain only letters, digits and _ . -',
  ],
  [onNet({ Links: ["a:b:c"] }), "INVALID_OPTION", 'invalid link "a:b:c": expected NAME:ALIAS'],
  [
    onNet({ DriverOpts: { foo: "1" } }),
    "UNKNOWN_OPTION",
    'unknown endpoint option "foo" for driver bridge. Valid options: com.docker.network.endpoint.ifname, com.docker.network.endpoint.sysctls',
  ],
  [{ Networks: [{ Network: "nope" }] }, "NETWORK_NOT_FOUND", "network nope not found"],
  [
    { Networks: [{ Network: "net" }, { Network: "net" }], ...command() },
    "ENDPOINT_JOINED",
    "container t is already attached to network net",
  ],
  [
    { Networks: [{ Network: "host" }], ...command() },
    "INVALID_OPTION",
    "cannot connect container to host network - container must be created in host network mode",
  ],
  [
    { Networks: [{ Network: "none" }, { Network: "net" }], ...command() },
    "INVALID_OPTION",
    "container cannot be connected to multiple networks with one of the networks in private (none) mode",
  ],
  [
    { Hostname: "a b", ...command() },
    "INVALID_NAME",
    'invalid hostname "a b": must be at most 64 characters (letters, digits, hyphens and dots)',
  ],
  [
    { Domainname: "a b", ...command() },
    "INVALID_NAME",
    'invalid domain name "a b": must be at most 64 characters (letters, digits, hyphens and dots)',
  ],
  [{ Dns: ["x"], ...command() }, "INVALID_ADDRESS", 'invalid address "x"'],
  [
    { DnsSearch: ["a b"], ...command() },
    "INVALID_OPTION",
    'invalid search domain "a b": must be 1 to 255 printable characters with no spaces',
  ],
  [
    { DnsOptions: ["a b"], ...command() },
    "INVALID_OPTION",
    'invalid resolver option "a b": must be 1 to 255 printable characters with no spaces',
  ],
  [{ ExtraHosts: ["x"], ...command() }, "INVALID_OPTION", 'invalid extra host "x": expected NAME:ADDRESS'],
  [{ ExtraHosts: ["x:y"], ...command() }, "INVALID_ADDRESS", 'invalid address "y"'],
  [
    { Sysctls: { "kernel.foo": "1" }, ...command() },
    "INVALID_OPTION",
    'sysctl "kernel.foo" is not allowed: only net.* sysctls are supported',
  ],
  [{ Ports: ["x"], ...command() }, "INVALID_PORT", 'invalid containerPort: "x" is not a port or port range'],
  [
    { Ports: ["80:80/foo"], ...command() },
    "INVALID_PORT",
    'invalid proto: foo in "80:80/foo". Use tcp, udp or sctp',
  ],
  [
    { Ports: ["70000:80"], ...command() },
    "INVALID_PORT",
    "invalid hostPort: 70000 (valid ports are 1 to 65535)",
  ],
  [
    { ExposedPorts: ["80/foo"], ...command() },
    "INVALID_PORT",
    'invalid proto: foo in "80/foo". Use tcp, udp or sctp',
  ],
  [{ Netns: "/nope", ...command() }, "INVALID_OPTION", 'invalid network namespace "/nope": no such file'],
  [{ StopSignal: "SIGFOO", ...command() }, "INVALID_SIGNAL", "Invalid signal: SIGFOO"],
  [command({ Env: ["x"] }), "INVALID_OPTION", 'invalid environment variable "x": expected NAME=value'],
  [command({ Env: ["a\0=x"] }), "INVALID_COMMAND", 'invalid NUL character in "a\\u0000"'],
  [
    command({ WorkingDir: "rel" }),
    "INVALID_COMMAND",
    'the working directory "rel" is invalid, it needs to be an absolute path',
  ],
  [
    command({ Rootfs: "rel" }),
    "INVALID_COMMAND",
    'the rootfs "rel" is invalid, it needs to be an absolute path',
  ],
  [command({ CapAdd: ["FOO"] }), "INVALID_CAPABILITY", 'invalid CapAdd: unknown capability: "CAP_FOO"'],
  [command({ CapDrop: ["FOO"] }), "INVALID_CAPABILITY", 'invalid CapDrop: unknown capability: "CAP_FOO"'],
  [
    { Command: { Args: [] } },
    "INVALID_COMMAND",
    "no command specified. Provide an executable and its arguments",
  ],
  [
    { Command: { Args: [""] } },
    "INVALID_COMMAND",
    "no command specified. Provide an executable and its arguments",
  ],
  [{ Command: { Args: ["a\0b"] } }, "INVALID_COMMAND", 'invalid NUL character in "a\\u0000b"'],
  [
    { AutoRemove: true },
    "INVALID_OPTION",
    "auto-remove requires a command, because a bare sandbox never exits",
  ],
  [
    { AutoRemove: true, RestartPolicy: { Name: "always" }, ...command() },
    "INVALID_OPTION",
    "cannot specify both auto-remove and a restart policy",
  ],
  [
    { RestartPolicy: { Name: "always", MaximumRetryCount: 3 }, ...command() },
    "INVALID_OPTION",
    "maximum retry count cannot be used with restart policy 'always'",
  ],
];

/** Container requests that are not rejected until the container starts, as the error depends on the host. */
const invalidStarts: readonly (readonly [ContainerCreateInput, ...ExpectedError])[] = [
  [
    { Sysctls: { "net.nope.foo": "1" }, ...command() },
    "INVALID_OPTION",
    'sysctl "net.nope.foo" is not allowed: this kernel does not provide it in network namespaces',
  ],
  [
    { Netns: "/etc/passwd", ...command() },
    "INVALID_OPTION",
    'invalid network namespace "/etc/passwd": it is not a network namespace',
  ],
  [
    { Sysctls: { "net.ipv4.tcp_fin_timeout": "soon" }, ...command() },
    "INVALID_OPTION",
    "invalid value for sysctl net.ipv4.tcp_fin_timeout: the kernel rejected “soon”",
  ],
  [
    { Ports: ["192.0.2.77:80:80"], ...command() },
    "HOST_ADDRESS_MISSING",
    "failed to bind host port 192.0.2.77:80/tcp: cannot assign requested address. 192.0.2.77 is not assigned to this host. If it will be added later, set net.ipv4.ip_nonlocal_bind=1",
  ],
  [
    command({ User: "nobody-here" }),
    "INVALID_COMMAND",
    "unable to find user nobody-here: no matching entries in passwd file",
  ],
  [command({ Rootfs: "/nope" }), "INVALID_COMMAND", 'rootfs "/nope" is not a directory'],
  [
    { Command: { Args: ["no-such-program"] } },
    "COMMAND_NOT_FOUND",
    'exec "no-such-program": executable file not found in $PATH',
  ],
];

const networks: readonly (readonly [NetworkCreateInput, ...ExpectedError])[] = [
  [{ Name: "" }, "INVALID_NAME", "invalid network name: name is empty"],
  [{ Name: "host" }, "NETWORK_PREDEFINED", "operation is not permitted on predefined host network"],
  [{ Name: "net" }, "NETWORK_EXISTS", "network with name net already exists"],
  [{ Name: "n", Driver: "nope" }, "DRIVER_NOT_FOUND", ""],
  [{ Name: "n", Options: { foo: "1" } }, "UNKNOWN_OPTION", ""],
  [
    { Name: "n", IPAM: { Config: [{ Subnet: "fd00::/64" }] } },
    "INVALID_IPAM_CONFIG",
    "invalid network config:\ninvalid subnet fd00::/64: IPv6 is not enabled for this network. Use --ipv6 (EnableIPv6 in the API)",
  ],
  [{ Name: "n", EnableIPv4: false }, "INVALID_OPTION", "IPv4 or IPv6 must be enabled"],
  [{ Name: "n", ConfigFrom: "nope" }, "NETWORK_NOT_FOUND", 'configuration network "nope" does not exist'],
];

/** Captures the state that a rejected request must not change. */
async function stateOf(daemon: TestDaemon) {
  const { client, netns } = daemon;
  return {
    sandboxes: (await client.containers({ all: true })).map(({ Id }) => Id),
    networks: (await client.networks()).map(({ Id }) => Id),
    rules: netns.exec("nft", "list", "ruleset"),
    drift: await client.drift(),
    containers: await daemon.ok("network", "inspect", "-f", "{{json .Containers}}", "net", "bridge"),
  };
}

/** Checks requests that should fail, and collects those that don't fail with the expected error. */
class RejectionChecker {
  readonly mismatches: string[] = [];

  async check(what: object, work: Promise<unknown>, [code, message]: ExpectedError): Promise<void> {
    const error: unknown = await work.then(
      () => undefined,
      (cause: unknown) => cause,
    );
    if (isWeftError(error, code) && (message === "" || error.message === message)) return;
    this.mismatches.push(`${JSON.stringify(what)}: ${isWeftError(error) ? error.code : ""} ${error}`);
  }
}

suite("invalid API requests", () => {
  test("rejects invalid containers and networks without changing any state", () =>
    withDaemon(async (daemon) => {
      const { client } = daemon;
      await daemon.ok("network", "create", "net");
      await daemon.ok("run", "-d", "--name", "other", "--rootfs", "/", "busybox", "sleep", "1000");
      const before = await stateOf(daemon);
      const checker = new RejectionChecker();
      for (const [request, code, message] of invalidCreates) {
        const named = { Name: "t", ...request };
        for (const start of [true, false])
          await checker.check(named, client.createContainer(named, { start }), [code, message]);
      }
      for (const [request, code, message] of invalidStarts)
        await checker.check(request, client.createContainer(request, { start: true }), [code, message]);
      for (const [request, code, message] of networks)
        await checker.check(request, client.createNetwork(request), [code, message]);
      assert.deepEqual(checker.mismatches, []);
      assert.deepEqual(await stateOf(daemon), before);
      assert.doesNotMatch(daemon.log(), /removal-failed/);
      // `network connect` must validate its options even for a stopped container.
      await client.createContainer({ Name: "closed", ...command() });
      for (const [network, fields, code] of [
        ["host", {}, "INVALID_OPTION"],
        ["none", {}, "INVALID_OPTION"],
        ["net", { IPv4Address: "x" }, "INVALID_ADDRESS"],
        ["bridge", {}, "ENDPOINT_EXISTS"],
      ] as const)
        await checker.check([network, fields], client.connect(network, { Container: "closed", ...fields }), [
          code,
          "",
        ]);
      assert.deepEqual(checker.mismatches, []);
      assert.deepEqual((await client.container("closed")).Config.Networks, [{ Network: "bridge" }]);
      await daemon.ok("rm", "closed");
      assert.deepEqual(await stateOf(daemon), before);
    }));
});
