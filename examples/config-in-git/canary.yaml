# Overrides for the canary instances. It is empty between experiments.
