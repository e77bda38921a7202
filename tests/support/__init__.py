"""The parts that the Python suites and the benchmarks share: the product under test, clusters, links, load and tools."""
