import { join } from "node:path";
import { readOrEmpty } from "../../core/index.ts";

/** Clouds and hypervisors that are known to filter traffic by source address, most specific first. */
export const platforms = [
  "Amazon EC2",
  "Google Compute Engine",
  "Microsoft Azure",
  "Hyper-V",
  "DigitalOcean",
  "Oracle Cloud",
  "Alibaba Cloud",
  "Hetzner Cloud",
  "OpenStack",
  "VMware",
  "VirtualBox",
] as const;

export type Platform = (typeof platforms)[number];

/** Where the kernel exposes the firmware's SMBIOS data (DSP0134). */
const dmiDir = "/sys/class/dmi/id";

/** The SMBIOS strings that identify a platform. */
type Dmi = Readonly<Record<"sys_vendor" | "product_name" | "bios_version" | "chassis_asset_tag", string>>;

/** The chassis asset tag that distinguishes Azure from other Hyper-V machines. */
const azureChassis = "7783-7084-3265-9085-8269-3286-77";

/** Platform detection rules. Most match those in cloud-init's tools/ds-identify. */
const detectors: Readonly<Record<Platform, (dmi: Dmi) => boolean>> = {
  "Amazon EC2": ({ sys_vendor, bios_version }) =>
    sys_vendor === "Amazon EC2" || bios_version.includes("amazon"),
  "Google Compute Engine": ({ product_name }) => product_name === "Google Compute Engine",
  "Microsoft Azure": ({ chassis_asset_tag }) => chassis_asset_tag === azureChassis,
  "Hyper-V": ({ sys_vendor, product_name }) =>
    sys_vendor === "Microsoft Corporation" && product_name === "Virtual Machine",
  DigitalOcean: ({ sys_vendor }) => sys_vendor === "DigitalOcean",
  "Oracle Cloud": ({ chassis_asset_tag }) => chassis_asset_tag === "OracleCloud.com",
  "Alibaba Cloud": ({ sys_vendor }) => sys_vendor === "Alibaba Cloud",
  "Hetzner Cloud": ({ sys_vendor }) => sys_vendor === "Hetzner",
  OpenStack: ({ sys_vendor, product_name, chassis_asset_tag }) =>
    sys_vendor === "OpenStack Foundation" ||
    product_name.startsWith("OpenStack ") ||
    chassis_asset_tag.startsWith("OpenStack "),
  VMware: ({ sys_vendor }) => sys_vendor === "VMware, Inc.",
  VirtualBox: ({ product_name }) => product_name === "VirtualBox",
};

/** Detects the platform from SMBIOS data. Returns undefined for bare metal or an unknown platform. */
export function readPlatform(dir: string = dmiDir): Platform | undefined {
  const readField = (file: keyof Dmi) => readOrEmpty(join(dir, file)).trim();
  const dmi: Dmi = {
    sys_vendor: readField("sys_vendor"),
    product_name: readField("product_name"),
    bios_version: readField("bios_version"),
    chassis_asset_tag: readField("chassis_asset_tag"),
  };
  return platforms.find((platform) => detectors[platform](dmi));
}
