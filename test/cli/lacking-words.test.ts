import assert from "node:assert/strict";
import { test } from "node:test";
import type { Command } from "commander";
import { CliContext, processEnvironment } from "../../src/cli/context.ts";
import { adviceFor } from "../../src/cli/lacking-words.ts";
import { weftProgram } from "../../src/cli/program.ts";
import { commandPath } from "../../src/cli/weft-command.ts";
import { WeftError } from "../../src/core/index.ts";
import { readFixture } from "../fixture-file.ts";
import { weft } from "./cli-fixture.ts";

const subcommand = (command: Command, word: string) =>
  command.commands.find((one) => one.name() === word || one.aliases().includes(word));

// Each line of the fixture has a command of Docker 28's client, and the subcommands and options that its help lists.
test("each word of Docker is either known to weft or has advice", () => {
  const program = weftProgram(new CliContext(processEnvironment));
  const wrong: string[] = [];
  for (const line of readFixture("docker-words.txt").trimEnd().split("\n")) {
    const [path = [], words = []] = line.split(": ").map((part) => part.split(" "));
    const command = path.slice(1).reduce((one, word) => subcommand(one, word) ?? assert.fail(line), program);
    for (const word of words.filter((one) => one !== "container")) {
      const isKnown =
        subcommand(command, word) !== undefined ||
        command.options.some(({ long, short }) => word === long || word === short);
      if (isKnown === (adviceFor(commandPath(command), word) !== undefined))
        wrong.push(`${path.join(" ")} ${word}`);
    }
  }
  assert.deepEqual(wrong, []);
});

for (const [line, message] of [
  ["pull nginx", /^weft: unknown command 'pull': weft keeps no images: .*weft engine add\n$/],
  ["container pause web", /^weft: unknown command 'pause': use weft kill/],
  ["compose up", /^weft: unknown command 'compose': use weft stack deploy/],
  ["swarm unlock", /^weft: unknown command 'unlock': weft does not lock/],
  ["swarm init --autolock=true", /^weft: unknown option '--autolock': weft does not lock/],
  ["swarm ca --rotate --ca-cert x", /^weft: unknown option '--ca-cert': /],
  ["service create --name a --secret s nginx", /^weft: unknown option '--secret': weft has no secrets/],
  ["service update web --reserve-cpu 1", /^weft: unknown option '--reserve-cpu': weft reserves no/],
  ["service update --rollback --env-add A=1 web", /--rollback cannot be combined/],
  ["service update -d web", /nothing to change/],
  ["stack rm -d shop", /always waits/],
] as const)
  test(`weft ${line} says what to do, and changes nothing`, async () => {
    const { status, stderr, calls } = await weft(line.split(" "));
    assert.match(stderr, message);
    assert.deepEqual([status, calls], [2, []]);
  });

for (const [docker, own] of [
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
  ["system info", "info"],
  ["plan container rm -f web", "plan rm -f web"],
  ["stack ls -f name=shop", "stack ls --filter name=shop"],
  ["container stop --timeout 3 web", "stop -t 3 web"],
] as const)
  test(`weft ${docker} does what weft ${own} does`, async () => {
    const outcome = await weft(docker.split(" "));
    assert.equal(outcome.status, 0, outcome.stderr);
    assert.deepEqual(outcome, await weft(own.split(" ")));
  });

for (const [program, isAdvised] of [
  ["nginx:1.27", true],
  ["ghcr.io/org/app", true],
  ["alpine", true],
  ["./server", false],
] as const)
  test(`weft run ${program} ${isAdvised ? "says" : "does not say"} how to run images`, async () => {
    const createSandbox = async () => {
      throw new WeftError("COMMAND_NOT_FOUND", "not found");
    };
    const { status, stderr } = await weft(["run", "-d", program], { service: { createSandbox } });
    assert.deepEqual([status, stderr.includes("run an image by Docker")], [127, isAdvised]);
  });
