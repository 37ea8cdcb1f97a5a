import { once } from "node:events";
import * as http2 from "node:http2";
import { expect, it } from "vitest";

import { startRpcServer } from "../../support/rpc-server.ts";

// Node's client waits for window space to send the rest. Unless it is asked to stop, its stream never ends.
it.each(["HEAD", "POST", "DELETE"])(
  "a client whose %s is rejected over HTTP/2 is asked to stop sending a body larger than the window",
  async (method) => {
    await using server = await startRpcServer({});
    const session = http2.connect(server.url);
    try {
      const stream = session.request({ ":method": method, ":path": "/v1/nothing" }, { endStream: false });
      stream.resume().end(Buffer.alloc(200_000));
      const [head] = (await once(stream, "response")) as [http2.IncomingHttpHeaders];
      expect(head[":status"]).toBe(404);
      await once(stream, "close");
      expect(stream.rstCode).toBe(http2.constants.NGHTTP2_NO_ERROR);
    } finally {
      session.destroy();
    }
  },
);
