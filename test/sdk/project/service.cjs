/** Publishes an event, reads it in each way, and has another one refused. Throws if any result is wrong. */
module.exports = async function useWeir({ PublishError, weirErrorOf }, weir) {
  const id = `s${crypto.randomUUID()}`;
  const event = { source: `/${id}`, type: "t", data: { colour: "grün" } };
  const query = { filter: `source = "/${id}"`, withData: true };
  await weir.subscriptions.createSubscription({
    subscriptionId: id,
    subscription: { filter: query.filter, destination: { case: "pull", value: {} } },
  });
  const { name } = await weir.publish(event);

  const seen = [];
  for await (const { data } of weir.tail({ ...query, last: 1 })) {
    seen.push(data.colour);
    break;
  }
  seen.push((await weir.get(name)).data.colour);
  for await (const { data } of weir.list(query)) seen.push(data.colour);
  const stop = new AbortController();
  const handler = ({ data }) => {
    seen.push(data.colour);
    stop.abort();
  };
  await weir.consume(id, handler, { signal: stop.signal });

  seen.push((await weir.get(`${name}0`).catch(weirErrorOf)).reason);
  const refusal = await weir.publish({ ...event, time: "2001-01-01T00:00:00Z" }).catch((error) => error);
  seen.push(refusal instanceof PublishError && refusal.reason);
  if (seen.join(" ") !== "grün grün grün grün EVENT_NOT_FOUND TIME_OUT_OF_WINDOW")
    throw new Error(`Wrong results: ${seen.join(" ")}`);
  return "works";
};
