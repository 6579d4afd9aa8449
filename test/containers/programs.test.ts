import assert from "node:assert/strict";
import { test } from "node:test";
import { programOf, programsOf } from "../../src/containers/index.ts";

const postgres = { Entrypoint: ["docker-entrypoint.sh"], Cmd: ["postgres"] };

/** Splits a command at spaces, except within single quotes. */
function command(text: string, fields = {}) {
  const Args = (text.match(/'[^']*'|\S+/g) ?? []).map((word) => word.replaceAll("'", ""));
  return { Image: "postgres:17", Rootfs: "", Args, ...fields };
}

for (const [one, other] of [
  ["postgres", ""],
  ["postgres", "-c port=5433"],
  ["postgres", "postgres -c 'port = 5433' -F --config-file=/etc/pg.conf"],
  ["postgres", "/usr/lib/postgresql/17/bin/postgres"],
  ["postgres", "sh -c 'exec postgres -p 1'"],
  ["postgres", `/bin/bash -e -o pipefail -lc '/bin/postgres -c "port = $PORT"\n'`],
  ["redis-server", "redis-server --save 60 1"],
  ["celery -A app worker", "python3 -u -m celery --app=app worker -c 4"],
] as const)
  test(`${JSON.stringify(other)} is a copy of ${one}`, () => {
    assert.equal(programOf(command(one), postgres), programOf(command(other), postgres));
  });

for (const [one, other] of [
  ["", "pg_dump -U postgres"],
  ["", "sh"],
  ["celery -A app worker", "celery -A app beat"],
  ["celery --app=app worker", "celery --app=app beat"],
  ["python manage.py runserver", "python manage.py migrate"],
  ["python -u app.py", "python -u worker.py"],
  ["java -jar app.jar", "java -jar migrate.jar"],
  ["python -m app.web", "python -m app.worker"],
  ["tini -- postgres", "tini -- pg_dump"],
  ["worker -v 1 shard 1", "worker -v 1 shard 2"],
  ["sh -c 'serve'", "sh -c 'migrate'"],
  ["sh -c 'set -e; serve'", "sh -c 'set -e; migrate'"],
  ["sh -c 'set -e\nserve'", "sh -c 'set -e\nmigrate'"],
  ["sh serve.sh -c x", "sh migrate.sh -c x"],
] as const)
  test(`${JSON.stringify(other)} is not a copy of ${JSON.stringify(one)}`, () => {
    assert.notEqual(programOf(command(one), postgres), programOf(command(other), postgres));
  });

test("ignores the image's name, and the form in which an engine reports the entrypoint", () => {
  const derived = { Entrypoint: ["/usr/local/bin/docker-entrypoint.sh"], Cmd: ["postgres", "-F"] };
  assert.equal(programOf(command("", { Image: "team/gis" }), derived), programOf(command(""), postgres));
  const running = (...Entrypoint: string[]) => programOf(command("", { Entrypoint }));
  assert.equal(running("sh -c a -x && b"), running("sh", "-c", "a -x && b"));
});

test("doesn't take options for another entrypoint to mean the default command", () => {
  const dump = command("-U postgres", { Entrypoint: ["pg_dumpall"] });
  assert.notEqual(programOf(dump, postgres), programOf(command(""), postgres));
});

test("falls back to the repository if the image is unknown and the command names no program", () => {
  const unknown = (Image: string, text = "") => programOf(command(text, { Image }));
  assert.equal(unknown("postgres:17"), unknown("mirror.example/library/postgres:16", "-c port=1"));
  assert.notEqual(unknown("postgres:17"), unknown("redis"));
});

test("takes a running container that shows only its entrypoint for a copy of the default command alone", () => {
  const running = programOf(command("-c port=1", { Entrypoint: postgres.Entrypoint }));
  assert.deepEqual(programsOf(command(""), postgres), [programOf(command(""), postgres), running]);
  assert.deepEqual(programsOf(command("pg_dump"), postgres), [programOf(command("pg_dump"), postgres)]);
});
