import { z } from "zod";

export const ErrorBody = z
  .strictObject({
    message: z
      .string()
      .meta({ description: "Describes the error, the value that caused it, and how to fix it." }),
    code: z.string().meta({ description: "A stable error code. docs/reference/errors.md lists all codes." }),
    details: z.record(z.string(), z.unknown()).optional(),
  })
  .meta({ id: "Error" });
export type ErrorBody = z.infer<typeof ErrorBody>;
