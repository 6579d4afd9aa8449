import assert from "node:assert/strict";
import { test } from "node:test";
import type { Command } from "commander";
import { CliContext, processEnvironment } from "../../../src/cli/framework/context.ts";
import { dockerHintFor } from "../../../src/cli/framework/docker-hints.ts";
import { commandPath } from "../../../src/cli/framework/weft-command.ts";
import { weftProgram } from "../../../src/cli/program.ts";
import { readFixture } from "../../support/fixture-file.ts";
import { weft } from "../cli-fixture.ts";

const subcommand = (command: Command, word: string) =>
  command.commands.find((one) => one.name() === word || one.aliases().includes(word));

/** Top-level Docker commands that weft rewrites to its own. Each is tested below. */
const aliases = ["images", "import", "load", "pull", "rmi", "tag"];

// Each fixture line has a Docker 28 CLI command, then the subcommands and options from its help.
test("every Docker command and option is either supported or has a hint", () => {
  const program = weftProgram(new CliContext(processEnvironment));
  const wrong: string[] = [];
  for (const line of readFixture("docker-words.txt").trimEnd().split("\n")) {
    const [path = [], words = []] = line.split(": ").map((part) => part.split(" "));
    const command = path.slice(1).reduce((one, word) => subcommand(one, word) ?? assert.fail(line), program);
    for (const word of words.filter((one) => path.length > 1 || !aliases.includes(one))) {
      const isKnown =
        subcommand(command, word) !== undefined ||
        command.options.some(({ long, short }) => word === long || word === short);
      if (isKnown === (dockerHintFor(commandPath(command), word) !== undefined))
        wrong.push(`${path.join(" ")} ${word}`);
    }
  }
  assert.deepEqual(wrong, []);
});

for (const [line, message] of [
  ["push nginx", /^weft: unknown command 'push': weft only runs images\. .*or Buildah\n$/],
  ["container pause web", /^weft: unknown command 'pause': use weft kill/],
  ["container ls --latest", /^weft: unknown option '--latest': use weft ps -a/],
  ["container create --volumes-from db nginx", /^weft: unknown option '--volumes-from': .*-v/],
  ["compose up", /^weft: unknown command 'compose': use weft stack deploy/],
  ["swarm unlock", /^weft: unknown command 'unlock': locking managers is not supported/],
  ["swarm init --autolock=true", /^weft: unknown option '--autolock': locking managers is not supported/],
  ["swarm ca --rotate --ca-cert x", /^weft: unknown option '--ca-cert': /],
  [
    "service create --name a --image nginx",
    /^weft: unknown option '--image': pass the image as the first argument/,
  ],
  [
    "service update web --generic-resource-add gpu=1",
    /^weft: unknown option '--generic-resource-add': only memory and CPUs can be reserved/,
  ],
  ["service update --rollback --env-add A=1 web", /--rollback cannot be combined/],
  ["service create --gpus all box", /GPUs are not supported/],
  ["service update -d web", /no changes specified/],
  ["stack rm -d shop", /always waits/],
] as const)
  test(`weft ${line} fails with a hint and sends no request`, async () => {
    const { status, stderr, calls } = await weft(line.split(" "));
    assert.match(stderr, message);
    assert.deepEqual([status, calls], [2, []]);
  });

for (const [docker, native] of [
  [
    "swarm init --default-addr-pool 10.1.0.0/16,fd00::/48",
    "cluster init --default-addr-pool 10.1.0.0/16 --default-addr-pool fd00::/48",
  ],
  ["swarm join --token T east", "cluster join --token T east"],
  ["swarm join-token -q worker", "cluster join-token -q worker"],
  ["swarm leave -f", "cluster leave -f"],
  ["swarm update --cert-expiry 2h", "cluster update --cert-expiry 2h"],
  ["swarm ca --rotate", "cluster ca rotate"],
  ["node update --role manager west", "node promote west"],
  ["service update --rollback -d web", "service rollback -d web"],
  ["service update web -d --env-add A=1 -- httpd -d", "service update -d --env A=1 web httpd -d"],
  ["stack rm --detach=false shop", "stack rm shop"],
  ["container ls -a", "ps -a"],
  ["container ps", "ps"],
  ["container list -q", "ps -q"],
  ["container remove -f db", "rm -f db"],
  ["container inspect db", "inspect --type container db"],
  ["container run -d --rootfs / true --rm", "run -d --rootfs / true --rm"],
  ["container create --rootfs / true -d", "create --rootfs / true -d"],
  ["container start db", "start db"],
  ["container restart db", "restart db"],
  ["container kill -s HUP db", "kill -s HUP db"],
  ["container wait db", "wait db"],
  ["container logs db", "logs db"],
  ["container port db", "port db"],
  ["container top db", "top db"],
  ["images", "image ls"],
  ["import box.tar box", "image import box.tar box"],
  ["load -i box.tar", "image load -i box.tar"],
  ["pull nginx", "image pull nginx"],
  ["rmi nginx", "image rm nginx"],
  ["tag nginx web", "image tag nginx web"],
  ["system info", "info"],
  ["plan container rm -f web", "plan rm -f web"],
  ["stack ls -f name=shop", "stack ls --filter name=shop"],
  ["container stop --timeout 3 web", "stop -t 3 web"],
] as const)
  test(`weft ${docker} is equivalent to weft ${native}`, async () => {
    const outcome = await weft(docker.split(" "));
    assert.equal(outcome.status, 0, outcome.stderr);
    assert.deepEqual(outcome, await weft(native.split(" ")));
  });

for (const flag of ["--gpus=all", "--device=nvidia.com/gpu=all"])
  test(`weft run ${flag} says that GPUs are unsupported`, async () => {
    assert.match((await weft(["run", flag, "box"])).stderr, /GPUs are not supported/);
  });

test("says where Compose's file and project options go", async () => {
  assert.match((await weft(["stack", "-f", "a.yml", "up"])).stderr, /as in weft stack deploy -f FILE/);
  for (const line of ["stack -p shop up", "stack up -p shop"])
    assert.match((await weft(line.split(" "))).stderr, /as in weft stack deploy NAME/);
});
