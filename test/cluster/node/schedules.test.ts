import { test } from "node:test";
import { checkSeeds } from "./schedules/seeds.ts";

test("a few random schedules of changes, faults and lies keep all invariants", () => checkSeeds("1-3"));
