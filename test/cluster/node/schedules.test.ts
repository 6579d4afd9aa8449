import { test } from "node:test";
import { checkSeeds } from "./schedules/seeds.ts";

test("a random schedule of changes, faults and lies keeps all invariants", () => checkSeeds("1-1"));
