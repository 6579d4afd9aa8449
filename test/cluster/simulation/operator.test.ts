import { test } from "node:test";
import { checkSeeds } from "./schedules/seeds.ts";

test("random operator commands never start a second writer or lose data", () =>
  checkSeeds("1-4", new URL("operator/main.ts", import.meta.url)));
