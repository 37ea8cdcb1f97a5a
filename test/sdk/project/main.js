import * as sdk from "@weir/sdk";
import useWeir from "./service.cjs";

const weir = sdk.createWeirClient({ baseUrl: process.env.WEIR_URL, token: process.env.WEIR_TOKEN });
console.log(await useWeir(sdk, weir));

async function* requests() {
  yield {
    sequence: 1n,
    event: sdk.cloudEvent({ id: crypto.randomUUID(), source: "/", type: "t", time: new Date() }),
  };
}
for await (const { outcome } of weir.ingest.streamEvents(requests()))
  if (outcome.case) console.log(outcome.case);
