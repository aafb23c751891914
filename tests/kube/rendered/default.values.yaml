# Only the defaults.
