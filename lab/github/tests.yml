# Runs the graded tests at each push. The run's summary has the points of each project and milestone.
name: Tests
on: { push: { branches: ["**"] } }
permissions: { contents: read }
concurrency: { group: "tests-${{ github.ref }}", cancel-in-progress: true }
env:
  CACHED: "@CACHED@"
jobs:
  tests:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      # A new image can have a new compiler, which cannot use the old builds.
      - run: echo "IMAGE=$ImageVersion" >>"$GITHUB_ENV"
      - id: cache
        uses: actions/cache/restore@v5
        with:
          path: ${{ env.CACHED }}
          key: tests-${{ env.IMAGE }}-${{ hashFiles('.github/projects.json', '*.lock') }}
      - run: python3 .github/points.py
      # actions/cache alone would save nothing until all tests pass.
      - if: ${{ !cancelled() && steps.cache.outputs.cache-hit != 'true' }}
        uses: actions/cache/save@v5
        with: { path: "${{ env.CACHED }}", key: "${{ steps.cache.outputs.cache-primary-key }}" }
