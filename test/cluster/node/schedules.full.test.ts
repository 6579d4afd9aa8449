import { test } from "node:test";
import { checkSeeds } from "./schedules/seeds.ts";

test("many random schedules of changes, faults and lies keep all invariants", () => checkSeeds("2-63"));
