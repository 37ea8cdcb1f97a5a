import { expect, test } from "vitest";

import { publicTextOf, withPublicText } from "./public-text.ts";

const failure = (fields: object): Error => Object.assign(new Error('user "app" at db.internal'), fields);

test.for([
  [{ code: "ECONNREFUSED", syscall: "connect" }, "connect ECONNREFUSED"],
  [{ code: "EAI_AGAIN" }, "EAI_AGAIN"],
  [{ code: "ERR_TLS_CERT_ALTNAME_INVALID" }, "the server's certificate is for another host"],
  [{ code: "28P01", severity: "FATAL" }, "password authentication failed"],
  [{ code: "55000", severity: "FATAL" }, "the database is not currently accepting connections"],
  [{ code: "55000", severity: "ВАЖНО" }, "SQLSTATE 55000 (see the process's log)"],
  [{ code: "08P01", severity: "FATAL" }, "SQLSTATE 08P01 (see the process's log)"],
  [{ code: "53100", severity: "ERROR" }, "the database has a full disk"],
] as const)("an error with %o is described from its code, also if another quotes it", ([fields, text]) => {
  const cause = failure(fields);
  const errors = [cause, new Error(cause.message, { cause }), new AggregateError([cause], cause.message)];
  expect(errors.map(publicTextOf)).toEqual([text, text, text]);
});

test("an error's own public text comes before its code", () => {
  expect(publicTextOf(withPublicText(failure({ code: "EPIPE" }), "Kafka is down"))).toBe("Kafka is down");
});

test("a failed statement keeps its message", () => {
  const cause = Object.assign(new Error("deadlock detected"), { code: "40P01", severity: "ERROR" });
  expect(publicTextOf(new Error("Storing: deadlock detected", { cause }))).toBe("Storing: deadlock detected");
});
