import { expect, test } from "vitest";
import { errorText, healthErrorText } from "./errors.ts";

function connectionError(port: number): Error {
  const cause = new Error(`connect ECONNREFUSED 127.0.0.1:${port}`);
  return new Error(`Connection to 127.0.0.1:${port} failed.`, { cause });
}

function bootstrapError(...ports: readonly number[]): Error {
  return new AggregateError(ports.map(connectionError), "Cannot connect to any broker.");
}

test("errorText lists each cause once, regardless of the order in which brokers were tried", () => {
  const text = errorText(
    new AggregateError([bootstrapError(1, 2), bootstrapError(2, 1)], "metadata failed 2 times."),
  );
  expect(text).toBe(
    "metadata failed 2 times: Cannot connect to any broker: connect ECONNREFUSED 127.0.0.1:1: connect ECONNREFUSED 127.0.0.1:2",
  );
  expect(
    errorText(new AggregateError([bootstrapError(2, 1), bootstrapError(1, 2)], "metadata failed 2 times.")),
  ).toBe(text);
  expect(errorText("no error")).toBe("no error");
});

test("healthErrorText names the brokers that refuse connections, but not a database", () => {
  const fields = { code: "ECONNREFUSED", syscall: "connect" };
  const cause = Object.assign(new Error("connect ECONNREFUSED 10.0.0.1:5432"), fields);
  expect(healthErrorText(new Error("Connection to db:5432 failed.", { cause }))).toBe("connect ECONNREFUSED");
  const platformatic = ["b:2", "a:1", "b:2"].map((at) =>
    Object.assign(new Error(`Connection to ${at} failed.`, { cause }), { code: "PLT_KFK_NETWORK" }),
  );
  expect(healthErrorText(new AggregateError(platformatic, "No broker"))).toBe(
    "No broker: connect ECONNREFUSED (Kafka at a:1, b:2)",
  );
  const kafkajs = Object.assign(new Error("Connection error"), { code: "ECONNREFUSED", broker: "a:1" });
  expect(healthErrorText(new Error("Retries exceeded", { cause: kafkajs }))).toBe(
    "ECONNREFUSED (Kafka at a:1)",
  );
});
