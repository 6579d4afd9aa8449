import assert from "node:assert/strict";
import { test } from "node:test";
import { hostNetns } from "../../../../src/linux/kernel/index.ts";
import { needsKernel } from "../../../support/needs-kernel.ts";
import { ipsecState } from "../../reconciler/objects.ts";
import { ipsecStateCompliance } from "../kernel-compliance.ts";
import { onLinux, onLinuxHost } from "./on-linux.ts";

needsKernel("ESP");

ipsecStateCompliance("Linux", onLinuxHost);

test("reports a conflict when another program's IPsec SA uses the same SPI", () =>
  onLinux(async ({ kernel, host }) => {
    const theirs = "src 192.0.2.1 dst 192.0.2.2 proto esp spi 0x1000 reqid 1 mode transport";
    const algorithm = ["aead", "rfc4106(gcm(aes))", `0x${"01".repeat(36)}`, "128"];
    host.exec("ip", "xfrm", "state", "add", ...theirs.split(" "), ...algorithm);
    const found = await kernel.read({ namespaces: [hostNetns], lookUp: [] });
    assert.ok(!found.some(({ object }) => object.kind === "ipsec-state"));
    const [error] = await kernel.apply([{ op: "create", object: ipsecState(0x1000) }]);
    assert.match(
      String(error),
      /state to 192\.0\.2\.2 spi 0x1000: EEXIST \(an IPsec state with this SPI already exists on this host/,
    );
  }));
