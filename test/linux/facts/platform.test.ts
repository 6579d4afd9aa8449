import assert from "node:assert/strict";
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type Platform, platforms, readPlatform } from "../../../src/linux/facts/index.ts";

/**
 * Contents of /sys/class/dmi/id per platform, according to cloud-init's ds-identify, systemd-detect-virt and
 * vendor documentation.
 */
const machines: readonly (readonly [
  what: string,
  files: Readonly<Record<string, string>>,
  Platform | undefined,
])[] = [
  ["a Nitro EC2 instance", { sys_vendor: "Amazon EC2", product_name: "m5.large" }, "Amazon EC2"],
  [
    "a Xen EC2 instance",
    { sys_vendor: "Xen", product_name: "HVM domU", bios_version: "4.11.amazon" },
    "Amazon EC2",
  ],
  [
    "a non-EC2 Xen domain",
    { sys_vendor: "Xen", product_name: "HVM domU", bios_version: "4.17.2" },
    undefined,
  ],
  [
    "a GCE instance",
    { sys_vendor: "Google", product_name: "Google Compute Engine" },
    "Google Compute Engine",
  ],
  [
    "an Azure machine",
    {
      sys_vendor: "Microsoft Corporation",
      product_name: "Virtual Machine",
      chassis_asset_tag: "7783-7084-3265-9085-8269-3286-77",
    },
    "Microsoft Azure",
  ],
  [
    "a Hyper-V VM",
    { sys_vendor: "Microsoft Corporation", product_name: "Virtual Machine", chassis_asset_tag: "1234" },
    "Hyper-V",
  ],
  ["a Microsoft laptop", { sys_vendor: "Microsoft Corporation", product_name: "Surface Laptop" }, undefined],
  ["a droplet", { sys_vendor: "DigitalOcean", product_name: "Droplet" }, "DigitalOcean"],
  ["OpenStack's Nova", { sys_vendor: "OpenStack Foundation", product_name: "OpenStack Nova" }, "OpenStack"],
  ["Red Hat's OpenStack", { sys_vendor: "Red Hat", product_name: "OpenStack Compute" }, "OpenStack"],
  [
    "an Oracle Cloud instance",
    { sys_vendor: "QEMU", product_name: "Standard PC", chassis_asset_tag: "OracleCloud.com" },
    "Oracle Cloud",
  ],
  [
    "an Alibaba Cloud instance",
    { sys_vendor: "Alibaba Cloud", product_name: "Alibaba Cloud ECS" },
    "Alibaba Cloud",
  ],
  ["a Hetzner Cloud server", { sys_vendor: "Hetzner", product_name: "vServer" }, "Hetzner Cloud"],
  ["VMware", { sys_vendor: "VMware, Inc.", product_name: "VMware20,1" }, "VMware"],
  ["VirtualBox", { sys_vendor: "innotek GmbH", product_name: "VirtualBox" }, "VirtualBox"],
  ["a plain QEMU VM", { sys_vendor: "QEMU", product_name: "Standard PC (Q35 + ICH9, 2009)" }, undefined],
  ["bare metal", { sys_vendor: "Dell Inc.", product_name: "PowerEdge R650" }, undefined],
  ["a machine without DMI data", {}, undefined],
];

for (const [what, files, expected] of machines) {
  test(`detects ${what} as ${expected ?? "nothing in particular"}`, () => {
    using dir = mkdtempDisposableSync(join(tmpdir(), "weft-dmi-"));
    for (const [name, text] of Object.entries(files)) writeFileSync(join(dir.path, name), `${text}\n`);
    assert.equal(readPlatform(dir.path), expected);
  });
}

test("detects no cloud or hypervisor when SMBIOS data is missing", () => {
  const known = new Set(machines.map(([, , platform]) => platform));
  for (const platform of platforms) assert.ok(known.has(platform), platform);
  using dir = mkdtempDisposableSync(join(tmpdir(), "weft-dmi-"));
  assert.equal(readPlatform(join(dir.path, "none")), undefined);
  mkdirSync(join(dir.path, "sys_vendor")); // unreadable as a file
  assert.equal(readPlatform(dir.path), undefined);
});
