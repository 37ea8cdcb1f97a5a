import { create } from "@bufbuild/protobuf";
import { type ValidateEventResponse, ValidateEventResponseSchema } from "#gen/weir/v1/ingest_pb.ts";
import { type FindWarnings } from "../event-types/warnings.ts";
import { type Admission } from "./admit.ts";
import { type Arrival } from "./event-formats.ts";

/** Answers ValidateEvent, over RPC or HTTP. */
export type Validate = (arrival: Arrival, signal: AbortSignal) => Promise<ValidateEventResponse>;

/** Creates a validator. An event that cannot be decoded gets no warnings. */
export function createValidator(admission: Admission, findWarnings: FindWarnings): Validate {
  return async ({ decoded, path }, signal) => {
    const violations = admission.check(decoded);
    const warnings = decoded.ok ? await findWarnings(decoded.value, signal) : [];
    return create(ValidateEventResponseSchema, {
      valid: violations.length === 0,
      violations: violations.map((each) => ({ ...each, field: path(each.field) })),
      // The others are paths into the data, which are the same in every format.
      warnings: warnings.map((each) => ({
        ...each,
        field: each.field === "type" ? path("type") : each.field,
      })),
    });
  };
}
