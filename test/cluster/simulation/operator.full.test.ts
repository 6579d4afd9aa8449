import { test } from "node:test";
import { checkSeeds } from "./schedules/seeds.ts";

test("random operator commands never start a second writer or lose data, over many seeds", () =>
  checkSeeds("1-500", new URL("operator/main.ts", import.meta.url)));
