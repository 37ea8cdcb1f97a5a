import { Code, ConnectError } from "@connectrpc/connect";
import { expect, test, vi } from "vitest";

import { ErrorInfoSchema, RetryInfoSchema } from "../../sdk/gen/google/rpc/error_details_pb.ts";
import { whenNotBusy } from "../../cli/event-types/stored-events.ts";

const failure = (reason: string): ConnectError =>
  new ConnectError(reason, Code.Unavailable, undefined, [
    { desc: ErrorInfoSchema, value: { reason, domain: "weir" } },
    { desc: RetryInfoSchema, value: { retryDelay: { nanos: 1_000_000 } } },
  ]);

test("a call is repeated while the server is too busy for schemas, but not after another error", async () => {
  const call = vi.fn<() => Promise<void>>();
  for (const reason of ["SCHEMA_CAPACITY", "SCHEMA_CAPACITY", "DATABASE_UNAVAILABLE"])
    call.mockRejectedValueOnce(failure(reason));
  await expect(whenNotBusy(call)).rejects.toThrow("DATABASE_UNAVAILABLE");
});
