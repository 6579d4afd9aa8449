import { test } from "node:test";
import { checkSeeds } from "./schedules/seeds.ts";

test("invariants hold across a random schedule of changes, faults and attacks", () => checkSeeds("1-1"));
