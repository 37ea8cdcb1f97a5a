import { Details } from "../../ui/details.tsx";
import { Panel } from "../../ui/panel.tsx";
import { VerifyCode } from "../verify.tsx";

/** What a developer must know to write a receiver. */
export function Guide() {
  return (
    <>
      <Panel title="The request">
        <p>
          We send each event to your endpoint as a <code>POST</code> request with a JSON body, in the
          CloudEvents format.
        </p>
        <Details
          items={[
            ["id", "Identifies the event, together with source."],
            ["type", "What happened. It decides the fields of data."],
            ["subject", "What it happened to, if the event says."],
            ["time", "When it happened. Events can arrive out of order."],
            ["data", "The details. If they cannot be embedded as JSON, they are in data_base64 instead."],
          ]}
        />
      </Panel>
      <Panel title="Verify the signature">
        <p>
          Requests are signed as the{" "}
          <a href="https://www.standardwebhooks.com" target="_blank" rel="noreferrer">
            Standard Webhooks
          </a>{" "}
          specification describes, so its libraries can verify them. You get the secret when you add an
          endpoint or rotate its key.
        </p>
        <VerifyCode />
      </Panel>
      <Panel title="Respond, and expect retries">
        <Details
          items={[
            ["2xx", "The event is delivered. Respond within 15 seconds, and do slow work afterwards."],
            ["410", "We stop sending to the endpoint until you resume it."],
            [
              "Anything else",
              "We retry for about five days, at growing intervals. Redirects are not followed.",
            ],
          ]}
        />
        <p>
          An event can arrive more than once. Its <code>webhook-id</code> header is the same each time, so
          skip one that you have already processed.
        </p>
      </Panel>
    </>
  );
}
