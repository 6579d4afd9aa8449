import assert from "node:assert/strict";
import { test } from "node:test";
import { ContainerCreate, NetworkCreate } from "../../src/api/index.ts";
import type { Call } from "../api/fake-service.ts";
import { weft } from "./cli-fixture.ts";

const network = (request: object): Call => ["createNetwork", NetworkCreate.parse(request)];
const container = (request: object, start = true): Call => [
  "createContainer",
  ContainerCreate.parse(request),
  { start },
];
/** The expected request for a container that runs `true` in the current directory. */
const command = (request: object, overrides: object = {}): Call =>
  container({
    ...request,
    Command: { Args: ["true"], Rootfs: "/", WorkingDir: "/home/me/here", ...overrides },
  });

const plan = async () => ({
  Status: 200,
  Response: { Id: "1f", Warnings: [], NetworksDeleted: [] },
  Steps: [],
});

/** Command lines and the daemon requests they should produce. */
const table: readonly (readonly [line: string, ...calls: Call[]])[] = [
  ["network create web", network({ Name: "web" })],
  ["network create -d macvlan web", network({ Name: "web", Driver: "macvlan" })],
  [
    "network create web --internal --ipv6 --attachable",
    network({ Name: "web", Internal: true, EnableIPv6: true, Attachable: true }),
  ],
  [
    "network create --internal=true --ipv6=false --ipv4=false web",
    network({ Name: "web", Internal: true, EnableIPv4: false }),
  ],
  ["network create web --internal=false --no-ipv4", network({ Name: "web", EnableIPv4: false })],
  ["network create --config-only conf", network({ Name: "conf", ConfigOnly: true })],
  ["network create --config-from conf web", network({ Name: "web", ConfigFrom: "conf" })],
  [
    "network create --subnet 10.1.0.0/16 --subnet=fd00::/64 --ip-range 10.1.2.0/24 --gateway fd00::9 --gateway 10.1.0.7 --aux-address a=10.1.0.3 --aux-address b=fd00::4 web",
    network({
      Name: "web",
      IPAM: {
        Config: [
          {
            Subnet: "10.1.0.0/16",
            IPRange: "10.1.2.0/24",
            Gateway: "10.1.0.7",
            AuxiliaryAddresses: { a: "10.1.0.3" },
          },
          { Subnet: "fd00::/64", Gateway: "fd00::9", AuxiliaryAddresses: { b: "fd00::4" } },
        ],
      },
    }),
  ],
  [
    "network create --subnet 10.1.0.0/16 --subnet fd00::/64 --gateway fe80::1 web",
    network({
      Name: "web",
      IPAM: { Config: [{ Subnet: "10.1.0.0/16" }, { Subnet: "fd00::/64", Gateway: "fe80::1" }] },
    }),
  ],
  [
    "network create --ipam-driver null --ipam-opt a=1 -o parent=eth0 --opt encrypted --label x --label y=1=2 web",
    network({
      Name: "web",
      IPAM: { Driver: "null", Options: { a: "1" } },
      Options: { parent: "eth0", encrypted: "" },
      Labels: { x: "", y: "1=2" },
    }),
  ],
  ["network create --scope swarm web", network({ Name: "web", Scope: "swarm" })],
  ["network ls", ["networks", {}]],
  [
    "network list -f driver=bridge -f label=a -f label=b=c",
    ["networks", { driver: ["bridge"], label: ["a", "b=c"] }],
  ],
  ["network inspect -v web", ["network", "web", { verbose: true }]],
  ["network inspect web db", ["network", "web", { verbose: false }], ["network", "db", { verbose: false }]],
  [
    "network rm web db",
    ["removeNetwork", "web", { force: false }],
    ["removeNetwork", "db", { force: false }],
  ],
  ["network rm -f web", ["removeNetwork", "web", { force: true }]],
  ["network prune -f --filter label=old", ["pruneNetworks", { label: ["old"] }]],
  ["network connect web db", ["connect", "web", { Container: "db" }]],
  [
    "network connect --ip 10.1.0.9 --ip6 fd00::9 --alias a --alias b --gw-priority -5 -o k=v --link x:y --mac-address 02:00:00:00:00:01 --link-local-ip 169.254.1.1 web db",
    [
      "connect",
      "web",
      {
        Container: "db",
        Aliases: ["a", "b"],
        Links: ["x:y"],
        IPv4Address: "10.1.0.9",
        IPv6Address: "fd00::9",
        LinkLocalIPs: ["169.254.1.1"],
        MacAddress: "02:00:00:00:00:01",
        GwPriority: -5,
        DriverOpts: { k: "v" },
      },
    ],
  ],
  ["network expose web", ["exposeNetwork", "web"]],
  ["network unexpose web", ["unexposeNetwork", "web"]],
  ["network disconnect web db", ["disconnect", "web", { Container: "db", Force: false }]],
  ["network disconnect -f web db", ["disconnect", "web", { Container: "db", Force: true }]],

  ["run -d --rootfs / true", command({})],
  ["run -d --rootfs / -- true", command({})],
  [
    "run -d --rootfs / true --rm -d -- x",
    container({
      Command: { Args: ["true", "--rm", "-d", "--", "x"], Rootfs: "/", WorkingDir: "/home/me/here" },
    }),
  ],
  ["run --detach=true --rm=false --rootfs / true", command({})],
  ["run -d --network web --rootfs / true", command({ Networks: [{ Network: "web" }] })],
  [
    "run -d --net=web --network db --rootfs / true",
    command({ Networks: [{ Network: "web" }, { Network: "db" }] }),
  ],
  ["run -d --network host --rootfs / true", command({ NetworkMode: "host" })],
  ["run -d --net none --rootfs / true", command({ NetworkMode: "none" })],
  ["run -d --network container:db --rootfs / true", command({ NetworkMode: "container:db" })],
  [
    "run -d --ip 10.1.0.9 --rootfs / true",
    command({ Networks: [{ Network: "bridge", IPv4Address: "10.1.0.9" }] }),
  ],
  [
    "run -d --network web --network db --ip 10.1.0.9 --ip6 fd00::9 --mac-address 02:00:00:00:00:01 --network-alias a --net-alias b --link x:y --link-local-ip 169.254.1.1 --rootfs / true",
    command({
      Networks: [
        {
          Network: "web",
          IPv4Address: "10.1.0.9",
          IPv6Address: "fd00::9",
          MacAddress: "02:00:00:00:00:01",
          Aliases: ["a", "b"],
          Links: ["x:y"],
          LinkLocalIPs: ["169.254.1.1"],
        },
        { Network: "db" },
      ],
    }),
  ],
  [
    "run -d --network name=web,alias=a,alias=b,ip=10.1.0.9,ip6=fd00::9,mac-address=02:00:00:00:00:01,gw-priority=-7,link-local-ip=169.254.1.1,driver-opt=k=v=w --rootfs / true",
    command({
      Networks: [
        {
          Network: "web",
          Aliases: ["a", "b"],
          IPv4Address: "10.1.0.9",
          IPv6Address: "fd00::9",
          MacAddress: "02:00:00:00:00:01",
          GwPriority: -7,
          LinkLocalIPs: ["169.254.1.1"],
          DriverOpts: { k: "v=w" },
        },
      ],
    }),
  ],
  [
    'run -d --network name=web,"driver-opt=k=a,b","alias=x""y" --mount type=bind,"source=/a,b",target=/c --rootfs / true',
    container({
      Networks: [{ Network: "web", DriverOpts: { k: "a,b" }, Aliases: ['x"y'] }],
      Command: {
        Args: ["true"],
        Rootfs: "/",
        WorkingDir: "/home/me/here",
        Mounts: [{ Type: "bind", Source: "/a,b", Target: "/c", ReadOnly: false }],
      },
    }),
  ],
  [
    "run -d --network Name=web,IP=10.1.0.9 --rootfs / true",
    command({ Networks: [{ Network: "web", IPv4Address: "10.1.0.9" }] }),
  ],
  [
    "run -d --name n -h box --domainname d --dns 9.9.9.9 --dns-search a.b --dns-option ndots:2 --dns-opt rotate --add-host x:1.2.3.4 --sysctl net.a=1 -l k=v --rootfs / true",
    command({
      Name: "n",
      Labels: { k: "v" },
      Hostname: "box",
      Domainname: "d",
      Dns: ["9.9.9.9"],
      DnsSearch: ["a.b"],
      DnsOptions: ["ndots:2", "rotate"],
      ExtraHosts: ["x:1.2.3.4"],
      Sysctls: { "net.a": "1" },
    }),
  ],
  [
    "run -dP -p 8080:80 -p127.0.0.1::53/udp --expose 99 --rootfs / true",
    command({ Ports: ["8080:80", "127.0.0.1::53/udp"], PublishAllPorts: true, ExposedPorts: ["99"] }),
  ],
  ["run -dit --rm --rootfs / true", command({ AutoRemove: true }, { Tty: true, OpenStdin: true })],
  [
    "run -d -e A=1 -eB=2 --env C= -e HOME -e NOT_THERE --rootfs / true",
    command({}, { Env: ["A=1", "B=2", "C=", "HOME=/me"] }),
  ],
  ["run -d -e =x --rootfs / true", command({}, { Env: ["=x"] })],
  [
    "run -d -v ./a:/a:ro -v /b:/b --mount type=bind,src=/c,dst=/c,readonly --mount type=tmpfs,target=/d,tmpfs-size=1m --tmpfs /e:mode=700 --rootfs / true",
    command(
      {},
      {
        Mounts: [
          { Type: "bind", Source: "/home/me/here/a", Target: "/a", CreateSource: true, ReadOnly: true },
          { Type: "bind", Source: "/b", Target: "/b", CreateSource: true },
          { Type: "bind", Source: "/c", Target: "/c", ReadOnly: true },
          { Type: "tmpfs", Target: "/d", Options: ["size=1m"] },
          { Type: "tmpfs", Target: "/e", Options: ["mode=700"] },
        ],
      },
    ),
  ],
  [
    "run -d -m 64m --cpus 1.5 --pids-limit 9 --ulimit nofile=5:-1 --ulimit core=0 --init --security-opt seccomp:unconfined --rootfs / true",
    command(
      {},
      {
        Memory: 67_108_864,
        NanoCpus: 1_500_000_000,
        PidsLimit: 9,
        Ulimits: [
          { Name: "nofile", Soft: 5, Hard: Number.MAX_SAFE_INTEGER },
          { Name: "core", Soft: 0, Hard: 0 },
        ],
        Init: true,
        SecurityOpt: ["seccomp=unconfined"],
      },
    ),
  ],
  ["run -d --rootfs img true", container({ Command: { Args: ["true"], Rootfs: "/home/me/here/img" } })],
  [
    "run -d --rootfs /img -w /srv --read-only true",
    container({ Command: { Args: ["true"], Rootfs: "/img", WorkingDir: "/srv", ReadonlyRootfs: true } }),
  ],
  [
    "run -d -u 1:2 --cap-add NET_ADMIN --cap-drop ALL --privileged --rootfs / true",
    command({}, { User: "1:2", CapAdd: ["NET_ADMIN"], CapDrop: ["ALL"], Privileged: true }),
  ],
  [
    "run -d --restart on-failure:3 --stop-signal INT --stop-timeout 4 --rootfs / true",
    command({
      RestartPolicy: { Name: "on-failure", MaximumRetryCount: 3 },
      StopSignal: "INT",
      StopTimeout: 4,
    }),
  ],
  [
    "run -d --restart unless-stopped --log-opt max-size=64k --log-opt max-file=5 --rootfs / true",
    command({ RestartPolicy: { Name: "unless-stopped" }, LogConfig: { MaxSize: 65536, MaxFile: 5 } }),
  ],

  ["sandbox create", container({}, false)],
  [
    "sandbox create --netns ns/blue --name blue --network web",
    container({ Name: "blue", Netns: "/home/me/here/ns/blue", Networks: [{ Network: "web" }] }, false),
  ],
  ["sandbox create --pid 42", container({ Netns: "/proc/42/ns/net" }, false)],
  ["sandbox ls -f name=x", ["containers", { name: ["x"] }, { all: true }]],
  ["sandbox inspect db", ["container", "db"]],
  ["sandbox rm -f a b", ["removeContainer", "a", { force: true }], ["removeContainer", "b", { force: true }]],
  ["ps", ["containers", {}, { all: false }]],
  ["ps -a --filter status=exited", ["containers", { status: ["exited"] }, { all: true }]],
  ["rm db", ["removeContainer", "db", { force: false }]],
  ["start a b", ["startContainer", "a"], ["startContainer", "b"]],
  ["stop db", ["stopContainer", "db", { timeout: undefined }]],
  ["stop -t 0 db", ["stopContainer", "db", { timeout: 0 }]],
  ["restart --time=5 db", ["restartContainer", "db", { timeout: 5 }]],
  ["kill db", ["killContainer", "db", { signal: "SIGKILL" }]],
  ["kill -s HUP a b", ["killContainer", "a", { signal: "HUP" }], ["killContainer", "b", { signal: "HUP" }]],
  ["wait a", ["waitContainer", "a", { start: false }]],
  ["logs db", ["logs", "db", { follow: false }]],
  ["logs -f --tail 0 db", ["logs", "db", { tail: 0, follow: true }]],
  ["logs --since 10m --until 5 db", ["logs", "db", { since: "10m", until: "5", follow: false }]],
  ["top a", ["containerProcesses", "a"]],
  ["port a", ["container", "a"]],
  ["inspect a", ["container", "a"]],
  ["logs -n all db", ["logs", "db", { follow: false }]],
  ["events", ["events", { filters: {} }]],
  [
    "events --since 10m --until 2026-11-21 -f type=network",
    ["events", { since: "10m", until: "2026-11-21", filters: { type: ["network"] } }],
  ],
  [
    "cluster init",
    ["init", { DataPathPort: 4789, GossipPort: 7946, DefaultAddrPools: [] }],
    ["joinToken", "worker", { rotate: false }],
  ],
  [
    "cluster init --advertise-addr 192.0.2.1 --listen-addr 192.0.2.1:2378 --data-path-addr 198.51.100.1 --data-path-port 4790 --default-addr-pool 10.64.0.0/10 --default-addr-pool fd00:1::/48 --default-addr-pool-mask-length 26",
    [
      "init",
      {
        AdvertiseAddr: "192.0.2.1",
        ListenAddr: "192.0.2.1:2378",
        DataPathAddr: "198.51.100.1",
        DataPathPort: 4790,
        GossipPort: 7946,
        DefaultAddrPools: [
          { Base: "10.64.0.0/10", Size: 26 },
          { Base: "fd00:1::/48", Size: 64 },
        ],
      },
    ],
    ["joinToken", "worker", { rotate: false }],
  ],
  [
    "cluster join --token T --advertise-addr 192.0.2.2 --data-path-addr 198.51.100.2 east:2377",
    ["join", { Token: "T", Manager: "east:2377", AdvertiseAddr: "192.0.2.2", DataPathAddr: "198.51.100.2" }],
    ["inspect"],
  ],
  ["node promote east", ["updateNode", "east", { Role: "manager" }], ["inspect"]],
  ["node demote -f east", ["updateNode", "east", { Role: "worker", Force: true }], ["inspect"]],
  ["node update --no-relay --force east", ["updateNode", "east", { Relay: false, Force: true }]],
  ["node demote east", ["updateNode", "east", { Role: "worker" }], ["inspect"]],
  ["cluster leave -f", ["leave", { force: true }]],
  ["cluster inspect", ["inspect"]],
  [
    "cluster update --cert-expiry 1h30m --default-addr-pool 10.64.0.0/10",
    ["update", { DefaultAddrPools: [{ Base: "10.64.0.0/10", Size: 24 }], CertificateExpiry: 5400 }],
  ],
  ["cluster keys ls", ["keys"]],
  ["cluster keys rotate", ["rotateKeys"]],
  ["cluster join-token --single-use worker", ["joinToken", "worker", { rotate: false, ttl: 900 }]],
  ["cluster join-token --ttl 1h worker", ["joinToken", "worker", { rotate: false, ttl: 3600 }]],
  ["cluster join-token --rotate manager", ["joinToken", "manager", { rotate: true }]],
  ["node ls -f role=worker", ["nodes", { role: ["worker"] }]],
  ["node update --relay west", ["updateNode", "west", { Relay: true }]],
  ["node update --no-relay west", ["updateNode", "west", { Relay: false }]],
  ["node inspect self east", ["node", "self"], ["node", "east"]],
  [
    "node update --availability pause --label-add a=b --label-add c --label-rm d --label-rm e east",
    ["updateNode", "east", { Availability: "pause", Labels: { a: "b", c: "" }, RemovedLabels: ["d", "e"] }],
  ],
  [
    "node rm -f east west",
    ["node", "east"],
    ["services", {}],
    ["removeNode", "east", { force: true }],
    ["node", "west"],
    ["services", {}],
    ["removeNode", "west", { force: true }],
  ],
  ["drift --repair", ["repair"]],
  ["doctor", ["doctor"]],
  ["metrics", ["metrics"]],
  ["info", ["info"]],
  ["version", ["version"]],
  ["store backup --plaintext -", ["backup"]],
  ["plan network rm web", ["plan", { Method: "DELETE", Path: "/v1/networks/web" }]],
  ["plan network create web", ["plan", { Method: "POST", Path: "/v1/networks", Body: { Name: "web" } }]],
  [
    "plan run -it --network web --rootfs / true -d",
    [
      "plan",
      {
        Method: "POST",
        Path: "/v1/containers?start=true",
        Body: {
          Networks: [{ Network: "web" }],
          Command: {
            Args: ["true", "-d"],
            Rootfs: "/",
            WorkingDir: "/home/me/here",
            Tty: true,
            OpenStdin: true,
          },
        },
      },
    ],
  ],
  [
    "plan stop -t 1 a b",
    ["plan", { Method: "POST", Path: "/v1/containers/a/stop?timeout=1" }],
    ["plan", { Method: "POST", Path: "/v1/containers/b/stop?timeout=1" }],
  ],
  ["plan network prune", ["plan", { Method: "POST", Path: "/v1/networks/prune" }]],
];

for (const [line, ...expected] of table) {
  test(`weft ${line} sends the expected requests`, async () => {
    const { status, stderr, calls } = await weft(line.split(" "), {
      env: { HOME: "/me" },
      service: { plan },
    });
    // One-node lists also ask for the cluster's size, concurrently.
    const own = /^(ps|events|flows|(sandbox|volume|image|engine) ls|node ps)\b/.test(line)
      ? calls.filter(([name]) => name !== "info")
      : calls;
    assert.deepEqual(withoutUndefined(own), withoutUndefined(expected));
    assert.equal(stderr.replace(/^(weft: warning: slow|Joining the cluster at east:2377 …)\n/, ""), "");
    assert.equal(status, 0);
  });
}

test("cluster ca rotate reports that rotation continues in the background", async () => {
  const { status, stderr, calls } = await weft(["cluster", "ca", "rotate"]);
  assert.deepEqual([status, calls], [0, [["rotateCa"]]]);
  assert.match(stderr, /continues in the background/);
});

function withoutUndefined(calls: readonly Call[]): unknown {
  return JSON.parse(JSON.stringify(calls));
}
