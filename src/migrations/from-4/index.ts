import type { FormatMigration } from "../migration.ts";

export const from4: FormatMigration = { from: 4, host() {}, cluster() {}, replica() {} };
