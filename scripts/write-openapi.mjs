// Generates docs/reference/openapi.json from the routes and schemas. --check verifies it instead.
import { openApi } from "../src/api/index.ts";
import { writeOrCheck } from "./generated-file.mjs";

writeOrCheck("openapi", "docs/reference/openapi.json", `${JSON.stringify(openApi(), null, 2)}\n`);
