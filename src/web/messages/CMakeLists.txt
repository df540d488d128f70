target_sources(thebes_web PRIVATE)
