"""The consumer of a pull subscription. It has the design of sdk/deliveries/. All durations are in seconds."""
