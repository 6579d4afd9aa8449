import assert from "node:assert/strict";
import { test } from "node:test";
import { sampleNetwork, sampleNode, sampleSummary } from "../api/fake-service.ts";
import { weft, weftAt } from "./cli-fixture.ts";

const service = {
  networks: () => ["web", "back", "host"].map((Name) => ({ ...sampleNetwork, Name })),
  nodes: async () => ["east", "west"].map((Hostname) => ({ ...sampleNode, Hostname })),
  containers: () => ["db", "dns", "web-1"].map((Name) => ({ ...sampleSummary, Name })),
};

/** Each case: the line up to the cursor, the expected candidates, and the shell's fallback completion. */
const table: readonly (readonly [typed: string, offered: string, shellWords?: string])[] = [
  ["net", "network"],
  ["st", "stack status stats start stop store"],
  ["network ", "create ls inspect connect disconnect expose unexpose rm prune help"],
  ["network c", "create connect"],
  ["help net", "network"],
  ["help network cr", "create"],
  ["network create --ip", "--ipv4 --ipv6 --ip-range --ipam-driver --ipam-opt"],
  ["network create -d ", "bridge host ipvlan macvlan null overlay"],
  ["network create --driver=b", "--driver=bridge"],
  ["network create we", ""],
  ["network inspect ", "web back host"],
  ["network inspect web b", "back"],
  ["network rm -", "--force --help"],
  ["network connect ", "web back host"],
  ["network connect web d", "db dns"],
  ["network connect web db ", ""],
  ["network connect --alias x web d", "db dns"],
  ["cluster join-token ", "worker manager"],
  ["node rm w", "west"],
  ["node update --availability ", "active pause drain"],
  ["lab cut ", ""],
  ["run --network w", "web"],
  ["run --net=w", "--net=web"],
  ["run --network container:d", "container:db container:dns"],
  ["run --rootfs ", "", "folders"],
  ["run --env-file=", "", "files"],
  ["run --restart o", "on-failure"],
  ["run -it --rootfs / bu", "", "commands"],
  ["run -it --rootfs / busybox l", "", "files"],
  ["run --rootfs / busybox --n", "", "files"],
  ["run --name x --ne", "--network --network-alias"],
  ["exec d", "db dns"],
  ["exec db ", "", "commands"],
  ["exec -e A=1 d", "db dns"],
  ["stop db d", "db dns"],
  ["stop -t ", ""],
  ["kill -s SIGU", "SIGUSR1 SIGUSR2"],
  ["logs d", "db dns"],
  ["logs db ", ""],
  ["sandbox inspect w", "web-1"],
  ["container cr", "create"],
  ["container stop w", "web-1"],
  ["container ps --all-n", "--all-nodes"],
  ["create --network b", "back"],
  [
    "plan ",
    "stack service secret config port-forward status trace ui flows events stats webhook doctor capture metrics node cluster context volume image login logout system network policy engine graph run create exec ps logs port top inspect attach start stop restart kill wait rm container sandbox up down daemon store info plan drift lab version completion help",
  ],
  ["plan -", "--format --help"],
  ["plan network rm b", "back"],
  ["plan run --network w", "web"],
  ["up --root ", "", "folders"],
  ["up --config ", "", "files"],
  ["completion ", "bash zsh fish"],
  ["completion bash ", ""],
  ["-", "--host --context --version --help"],
  ["-H ", "", "files"],
  ["nonsense ", ""],
];

for (const [typed, offered, shellWords = "none"] of table) {
  test(`completes "weft ${typed}" with: ${offered || shellWords}`, async () => {
    const { status, stdout } = await weft(["__complete", "--", ...typed.split(" ")], { service });
    const lines = stdout.trimEnd().split("\n");
    const values = lines.slice(0, -1).map((line) => line.split("\t")[0]);
    assert.equal(values.join(" "), offered);
    assert.equal(lines.at(-1), `:${shellWords}`);
    assert.equal(status, 0);
  });
}

test("silently offers no completions when the daemon is unreachable", async () => {
  const outcome = await weftAt("/not/there", ["__complete", "--", "network", "rm", ""]);
  assert.deepEqual(outcome, { status: 0, stdout: ":none\n", stderr: "" });
});

test("completes names from the daemon selected with -H", async () => {
  const { stdout, calls } = await weft(["__complete", "--", "-H", "/not/there", "network", "rm", ""], {
    service,
  });
  assert.equal(stdout, ":none\n");
  assert.deepEqual(calls, []);
});

test("offers no completions when the daemon times out", async () => {
  const timeout = new AbortController();
  const nodes = () => new Promise<never>(() => timeout.abort());
  const { stdout } = await weft(["__complete", "--", "node", "inspect", ""], {
    service: { nodes },
    timeout: timeout.signal,
  });
  assert.equal(stdout, ":none\n");
});
