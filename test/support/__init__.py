"""What the Python tests, the benchmarks and the tools share. ./dev and Meson put it on PYTHONPATH; see docs/contributing/tests.md."""
