import { type Weir } from "../../support/weir.ts";
import { sketch, type Sketch, toStructured } from "../../support/server/events.ts";

/** Sends an event over HTTP in structured mode. */
export async function post(weir: Weir, token: string, event: Sketch = sketch()): Promise<Response> {
  const { headers, body } = toStructured(event);
  const authorized = { ...headers, authorization: `Bearer ${token}` };
  return fetch(`${weir.baseUrl}/v1/events`, { method: "POST", headers: authorized, body });
}
