import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { parseNetworkConfig, type SubnetConfig } from "../../../src/network/ipam/index.ts";
import { errorWith } from "./error-with.ts";

function config(subnets: readonly SubnetConfig[], enableIpv4 = true, enableIpv6 = true) {
  return { enableIpv4, enableIpv6, subnets };
}

const any = { subnet: undefined, ipRange: undefined, gateway: undefined, auxAddresses: {} };

describe("parseNetworkConfig", () => {
  it("lets the driver choose a pool for each enabled address family", () => {
    assert.deepEqual(parseNetworkConfig(config([])), [
      { family: 4, ...any },
      { family: 6, ...any },
    ]);
    assert.deepEqual(parseNetworkConfig(config([{}], true, false)), [{ family: 4, ...any }]);
    assert.deepEqual(parseNetworkConfig(config([], false, false)), []);
  });

  it("treats a /0 subnet as a request for any free subnet", () => {
    const subnets = [{ subnet: "::/0" }, { subnet: "0.0.0.0/0" }];
    assert.deepEqual(parseNetworkConfig(config(subnets)), parseNetworkConfig(config([])));
  });

  it("rejects a gateway, IP range or auxiliary address with a /0 subnet", () => {
    for (const subnet of [
      { subnet: "0.0.0.0/0", gateway: "10.0.0.1" },
      { subnet: "0.0.0.0/0", ipRange: "10.0.0.0/24" },
      { subnet: "::/0", auxAddresses: { nas: "fd00::9" } },
    ])
      assert.throws(
        () => parseNetworkConfig(config([subnet])),
        /a \/0 selects any free subnet\. Specify the subnet/,
      );
  });

  it("canonicalizes every field and sorts IPv4 first", () => {
    const subnets = [
      { subnet: "FD00:0::/64", gateway: "fd00:0:0:0::1" },
      {
        subnet: "10.0.0.0/8",
        ipRange: "10.1.0.0/16",
        gateway: "10.0.0.1",
        auxAddresses: { router: "10.0.0.2", DefaultGatewayIPv4: "10.0.0.3" },
      },
      { subnet: "172.16.0.0/12" },
    ];
    assert.deepEqual(parseNetworkConfig(config(subnets)), [
      {
        family: 4,
        subnet: "10.0.0.0/8",
        ipRange: "10.1.0.0/16",
        gateway: "10.0.0.1",
        auxAddresses: { router: "10.0.0.2", DefaultGatewayIPv4: "10.0.0.3" },
      },
      { family: 4, ...any, subnet: "172.16.0.0/12" },
      { family: 6, ...any, subnet: "fd00::/64", gateway: "fd00::1" },
    ]);
  });

  it("accepts the link-local address of an IPv6 router", () => {
    const auxAddresses = { DefaultGatewayIPv6: "fe80::2" };
    const [, pool] = parseNetworkConfig(config([{ subnet: "fd00::/64", gateway: "FE80::1", auxAddresses }]));
    assert.deepEqual(pool, { family: 6, ...any, subnet: "fd00::/64", gateway: "fe80::1", auxAddresses });
  });

  it("rejects a subnet whose address family is disabled", () => {
    const subnets = [{ subnet: "fd00::/64", gateway: "fd00::1" }, { subnet: "10.0.0.0/8" }];
    for (const [ipv4, ipv6, subnet, family] of [
      [true, false, "fd00::/64", 6],
      [false, true, "10.0.0.0/8", 4],
    ] as const) {
      assert.throws(() => parseNetworkConfig(config(subnets, ipv4, ipv6)), {
        code: "INVALID_IPAM_CONFIG",
        message: `invalid network config:\ninvalid subnet ${subnet}: IPv${family} is not enabled for this network. Use --ipv${family} (EnableIPv${family} in the API)`,
      });
    }
  });

  it("allows two wildcard subnets with the same prefix length", () => {
    assert.equal(
      parseNetworkConfig(config([{ subnet: "0.0.0.0/24" }, { subnet: "0.0.0.0/24" }], true, false)).length,
      2,
    );
  });

  const invalid: readonly (readonly [SubnetConfig, readonly string[]])[] = [
    [{ subnet: "172.17.0.5/16" }, ["invalid subnet 172.17.0.5/16: it should be 172.17.0.0/16"]],
    [{ subnet: "foo" }, ["invalid subnet foo: invalid CIDR block notation"]],
    [
      { subnet: "10.0.0.0/8", ipRange: "fd00::/64" },
      ["invalid ip-range fd00::/64: parent subnet is an IPv4 block"],
    ],
    [
      { subnet: "10.10.10.0/24", ipRange: "10.0.0.0/8" },
      ["invalid ip-range 10.0.0.0/8: CIDR block is bigger than its parent subnet 10.10.10.0/24"],
    ],
    [
      { subnet: "10.0.0.0/8", ipRange: "10.10.10.0/16" },
      ["invalid ip-range 10.10.10.0/16: it should be 10.10.0.0/16"],
    ],
    [{ subnet: "10.0.0.0/8", ipRange: "foo" }, ["invalid ip-range foo: invalid CIDR block notation"]],
    [
      {
        subnet: "10.0.0.0/8",
        ipRange: "192.168.0.1/24",
        gateway: "192.168.0.1",
        auxAddresses: { DefaultGatewayIPv4: "192.168.0.1" },
      },
      [
        "invalid ip-range 192.168.0.1/24: it should be 192.168.0.0/24",
        "invalid ip-range 192.168.0.1/24: parent subnet 10.0.0.0/8 doesn't contain ip-range",
        "invalid gateway 192.168.0.1: parent subnet 10.0.0.0/8 doesn't contain this address",
        "invalid auxiliary address DefaultGatewayIPv4: parent subnet 10.0.0.0/8 doesn't contain this address",
      ],
    ],
    [
      { subnet: "fd00::/64", gateway: "10.0.0.1", auxAddresses: { a: "foo", b: "", c: "10.0.0.1" } },
      [
        "invalid gateway 10.0.0.1: parent subnet is an IPv6 block",
        "invalid auxiliary address a: invalid address",
        "invalid auxiliary address b: invalid address",
        "invalid auxiliary address c: parent subnet is an IPv6 block",
      ],
    ],
    [
      { subnet: "fd00::/64", gateway: "2001:db8::1", auxAddresses: { printer: "fe80::1" } },
      [
        "invalid gateway 2001:db8::1: parent subnet fd00::/64 doesn't contain this address",
        "invalid auxiliary address printer: parent subnet fd00::/64 doesn't contain this address",
      ],
    ],
    [
      { subnet: "10.0.0.0/8", gateway: "fe80::1" },
      ["invalid gateway fe80::1: parent subnet is an IPv4 block"],
    ],
    [{ subnet: "10.0.0.0/8", gateway: "10.0.0" }, ["invalid gateway 10.0.0: invalid address"]],
    [{ gateway: "10.0.0.1" }, ["every ip-range or gateway must have a corresponding subnet"]],
    [{ auxAddresses: { a: "10.0.0.1" } }, ["no matching subnet for aux-address 10.0.0.1"]],
    [
      { subnet: "0.0.0.0/24", gateway: "10.0.0.1" },
      ["invalid gateway 10.0.0.1: parent subnet 0.0.0.0/24 doesn't contain this address"],
    ],
  ];
  for (const [subnet, problems] of invalid) {
    it(`rejects ${JSON.stringify(subnet)}`, () => {
      const message = ["invalid network config:", ...problems].join("\n");
      assert.throws(() => parseNetworkConfig(config([subnet])), errorWith("INVALID_IPAM_CONFIG", message));
    });
  }

  it("reports the problems in all entries together", () => {
    const subnets = [{ subnet: "10.0.0.1/8" }, { subnet: "10.1.0.0/16", gateway: "11.0.0.1" }];
    const message = [
      "invalid network config:",
      "invalid subnet 10.0.0.1/8: it should be 10.0.0.0/8",
      "invalid gateway 11.0.0.1: parent subnet 10.1.0.0/16 doesn't contain this address",
      "multiple overlapping subnet configuration is not supported",
    ].join("\n");
    assert.throws(() => parseNetworkConfig(config(subnets)), errorWith("INVALID_IPAM_CONFIG", message));
  });

  it("preserves an auxiliary address named __proto__", () => {
    const auxAddresses = Object.fromEntries([["__proto__", "10.0.0.1"]]);
    const [pool] = parseNetworkConfig(config([{ subnet: "10.0.0.0/8", auxAddresses }], true, false));
    assert.deepEqual(Object.entries(pool?.auxAddresses ?? {}), [["__proto__", "10.0.0.1"]]);
  });
});
