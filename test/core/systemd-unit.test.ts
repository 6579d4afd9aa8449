import assert from "node:assert/strict";
import { test } from "node:test";
import { howToStart } from "../../src/core/index.ts";

const [booted, socket] = ["/run/systemd/system", "/run/weft/weft.sock"];
const packaged = "/usr/lib/systemd/system/weft.service";

for (const [where, path, files, command] of [
  ["with the package", socket, [booted, packaged], "systemctl enable --now weft"],
  ["with a copied unit", socket, [booted, "/etc/systemd/system/weft.service"], "systemctl enable --now weft"],
  ["without a unit", socket, [booted], "weft up"],
  ["in a container without systemd", socket, [packaged], "weft up"],
  ["for another socket", "/tmp/weft.sock", [booted, packaged], "weft up"],
] satisfies [string, string, string[], string][])
  test(`suggests ${command} to start the daemon ${where}`, () => {
    const exists = (file: string) => files.includes(file);
    assert.equal(howToStart(path, exists), `start it with \`${command}\``);
  });
