package deploy

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/memory"
	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/config"
)

// needChart prepares a test in which Helm reads the chart's sources.
func needChart(t *testing.T) {
	t.Helper()
	need(t, "helm")
	testenv.DependOnSources(t)
}

func helmTemplate(values string, flags ...string) *exec.Cmd {
	return exec.Command("helm", append([]string{"template", "seq", "helm/seqsvr", "--namespace", "chat", "--set", values}, flags...)...)
}

func TestChartRefusesBadValues(t *testing.T) {
	testenv.Slow(t)
	needChart(t)
	for values, want := range map[string]string{
		"replicas=3":                                                           "tls.secretName",
		"insecure=true,tls.secretName=s":                                       "either",
		"insecure=true,replicas=1":                                             "initialReplicas",
		"insecure=true,arenaMB=4096":                                           "at least 5909Mi",
		"insecure=true,resources.limits.memory=3GB":                            "not a quantity",
		"insecure=true,extraEnv[0].name=SEQ_ARENA_MAX_MB":                      "overrides",
		"insecure=true,config.stop_timeout=10m":                                "can take 605 s",
		"insecure=true,config.stop_linger=10m":                                 "can take 630 s",
		"insecure=true,config.stop_timeout=soon":                               "invalid duration",
		"insecure=true,config.store_memory_mb=4000":                            "at least 5557Mi",
		"insecure=true,extraEnv[0].name=SEQ_STOP_TIMEOUT,extraEnv[0].value=1h": "can take 3605 s",
		"insecure=true,spaces={chat:exact}":                                    "spaces",
		"insecure=true,spaces={c:name},config.spaces={c:name}":                 "keep one",
		"insecure=true,pool.enabled=true,replicas=1,initialReplicas=1":         "initialReplicas of 3 or 5",
		"insecure=true,pool.enabled=true,arenaMB=2048":                         "pool.resources.limits.memory is 2Gi",
		"insecure=true,pool.enabled=true,pool.config.stores=a":                 "set by the chart",
		"insecure=true,replica=5":                                              "replica",
		"insecure=true,config.data=/tmp":                                       "config.data",
		"tls.secretName=s,serviceMonitor.enabled=true":                         "tokenSecretName",
	} {
		if out, err := helmTemplate(values).CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v, %.300s; want an error about %s", values, err, out, want)
		}
	}
}

func TestChartIgnoresTheSettingFoundClosed(t *testing.T) {
	testenv.Slow(t)
	needChart(t)
	without := output(t, helmTemplate("insecure=true"))
	for _, value := range []string{"true", "null"} {
		if out := output(t, helmTemplate("insecure=true,config.found_closed="+value)); out != without {
			t.Errorf("found_closed=%s changes the manifests:\n%s", value, out)
		}
	}
}

// Pipelines and tools such as Argo CD install a missing release by themselves, and run its hooks.
func TestChartTemplateNeverCreatesOrRecoversACluster(t *testing.T) {
	testenv.Slow(t)
	needChart(t)
	for _, values := range []string{"replicas=3", "replicas=1,initialReplicas=1"} {
		out := output(t, helmTemplate("insecure=true,"+values))
		// A pod that lists peers starts closed without data.
		if strings.Contains(out, "create") || strings.Contains(out, "reopen") || !strings.Contains(out, `peers: ["seq-0=`) {
			t.Errorf("%s:\n%s", values, out)
		}
		recoveries := 0
		for object := range strings.SplitSeq(out, "\n---\n") {
			if strings.Contains(object, "args: [recover") {
				if recoveries++; !strings.Contains(object, "\nkind: ConfigMap\n") {
					t.Errorf("%s: this object runs a recovery:\n%s", values, object)
				}
			}
		}
		if recoveries != 1 {
			t.Errorf("%s: %d objects have the pod of a recovery", values, recoveries)
		}
	}
}

func TestChartKeepsOrRefusesAStringThatLooksLikeANumber(t *testing.T) {
	testenv.Slow(t)
	needChart(t)
	withFile := func(values string) *exec.Cmd {
		return helmTemplate("insecure=true", "--values", write(t, t.TempDir()+"/values.yaml", values))
	}
	for _, cmd := range []*exec.Cmd{withFile(`image: {tag: "20270104"}`), helmTemplate("insecure=true,image.tag=20270104")} {
		if !strings.Contains(output(t, cmd), `image: "seqsvr:20270104"`) {
			t.Errorf("%s changes the tag", cmd)
		}
	}
	for values, want := range map[string]string{
		"image: {tag: 20270104}":                  "put it in quotes",
		"image: {tag: 1.0}":                       "put it in quotes",
		"image: {tag: 1.10}":                      "/image/tag",
		"image: {repository: 1}":                  "/image/repository",
		"tls: {secretName: 1}":                    "/tls/secretName",
		"persistence: {data: {storageClass: 1}}":  "/persistence/data/storageClass",
		"nodeSelector: {rack: 1}":                 "/nodeSelector/rack",
		"podAnnotations: {build: 1}":              "/podAnnotations/build",
		"service: {annotations: {port: 1}}":       "/service/annotations/port",
		"serviceMonitor: {labels: {release: 1}}":  "/serviceMonitor/labels/release",
		"serviceMonitor: {tokenSecretName: 1234}": "/serviceMonitor/tokenSecretName",
	} {
		if out, err := withFile(values).CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v, %.300s; want an error about %s", values, err, out, want)
		}
	}
}

func TestChartRejectsMemoryLimitTooSmallForTheNode(t *testing.T) {
	testenv.Slow(t)
	needChart(t)
	for limit, fits := range map[string]bool{
		`"1.78Gi"`: true, `"1812Mi"`: false, `"1.9G"`: false, `"2e9"`: true, `"3000m"`: false,
		"1901068288": true, "1901068287": false, "null": true,
	} {
		out, err := helmTemplate("insecure=true", "--set-json", "resources.limits.memory="+limit).CombinedOutput()
		if fits && err != nil || !fits && !strings.Contains(string(out), "at least 1813Mi") {
			t.Errorf("limit %s: %v, %.300s", limit, err, out)
		}
	}
}

func TestChartFitsTheStoresMemoryToThePod(t *testing.T) {
	testenv.Slow(t)
	needChart(t)
	for values, want := range map[string]int{
		"":                               memory.ForMachine(3<<30, 1024),
		"resources.limits.memory=2Gi":    2048 - memory.ContainerMB(1024, 0),
		"resources.limits.memory=64Gi":   memory.MaxMB,
		"resources.limits.memory=1813Mi": 256,
		"resources.limits=null,resources.requests.memory=6Gi":     memory.ForMachine(6<<30, 1024),
		"resources.limits=null,resources.requests.memory=512Mi":   memory.DefaultMB,
		"config.store_memory_mb=700":                              700,
		"resources.limits.memory=1813Mi,config.store_memory_mb=0": 256,
		"resources=null": 0,
	} {
		got := 0
		if _, rest, set := strings.Cut(output(t, helmTemplate("insecure=true,"+values)), " store_memory_mb: "); set {
			_, _ = fmt.Sscan(rest, &got)
		}
		if got != want {
			t.Errorf("%s: store_memory_mb is %d, want %d", values, got, want)
		}
	}
}

const podExtras = `insecure=true,podLabels.team=chat,podLabels.app\.kubernetes\.io/name=hijacked,` +
	"extraVolumes[0].name=roots,extraVolumes[0].secret.secretName=roots,extraVolumeMounts[0].name=roots,extraVolumeMounts[0].mountPath=/roots," +
	"podSecurityContext.runAsNonRoot=true,podSecurityContext.runAsUser=1234,podSecurityContext.seccompProfile.type=RuntimeDefault"

func TestChartTakesPodLabelsVolumesAndASecurityContext(t *testing.T) {
	need(t, "helm")
	manifests := output(t, helmTemplate(podExtras))
	for text, want := range map[string]bool{
		`"team":"chat"`: true, `"secretName":"roots"`: true, `"mountPath":"/roots"`: true, `"runAsUser":1234`: true,
		"hijacked": false, "65532": false,
	} {
		if strings.Contains(manifests, text) != want {
			t.Errorf("contains %s: got %t", text, !want)
		}
	}
}

func TestChartServiceCanCoverEverySet(t *testing.T) {
	need(t, "helm")
	const selector = "selector:\n    seqsvr/first-release: \"seq\"\n  ports:"
	first := output(t, helmTemplate("insecure=true,service.allSets=true"))
	if strings.Count(first, selector) != 1 || !strings.Contains(first, `"seqsvr/first-release":"seq"`) {
		t.Errorf("only the clients' Service must select the cluster's pods:\n%s", first)
	}
	further := output(t, helmTemplate("insecure=true,firstRelease=older"))
	if strings.Count(further, "first-release") != 1 || !strings.Contains(further, `"seqsvr/first-release":"older"`) {
		t.Errorf("only the pods must name the first release:\n%s", further)
	}
}

func TestChartDoesNotBootstrapAgainAfterScalingUpFromOneNode(t *testing.T) {
	testenv.Slow(t)
	needChart(t)
	for replicas, want := range map[string]bool{"1": true, "3": false} {
		if got := strings.Contains(output(t, helmTemplate("insecure=true,initialReplicas=1,replicas="+replicas)), "peers:"); got != want {
			t.Errorf("%s replicas: bootstraps is %v", replicas, got)
		}
	}
}

func TestChartDeclaresSpacesOnEveryPod(t *testing.T) {
	testenv.Slow(t)
	needChart(t)
	for values, want := range map[string]int{"insecure=true": 0, "insecure=true,spaces={uid:uid,chat:name:exact}": 3} {
		if got := strings.Count(output(t, helmTemplate(values)), "spaces:\n    - uid:uid\n    - chat:name:exact\n"); got != want {
			t.Errorf("%s: declared %d times, want %d", values, got, want)
		}
	}
}

func TestChartDelaysPodShutdownForEndpointRemoval(t *testing.T) {
	testenv.Slow(t)
	needChart(t)
	for version, want := range map[string]string{"1.30.0": "sleep: {seconds: 5}", "1.29.0": "stop_linger: 5s"} {
		if !strings.Contains(output(t, helmTemplate("insecure=true", "--kube-version", version)), want) {
			t.Errorf("Kubernetes %s: no %q", version, want)
		}
	}
}

// startAPIServer starts a Kubernetes API server. It returns a function that runs kubectl against
// the server, and the path of its kubeconfig file.
func startAPIServer(t *testing.T) (kubectl func(stdin string, args ...string) error, kubeconfig string) {
	dir := t.TempDir()
	etcd, peer, api := testenv.FreeAddr(t), testenv.FreeAddr(t), testenv.FreeAddr(t)
	etcdURL, key := "http://"+etcd, write(t, dir+"/key", run(t, "openssl", "genrsa"))
	_, port, _ := net.SplitHostPort(api)
	for _, args := range [][]string{
		{"etcd", "--log-level=error", "--listen-client-urls=" + etcdURL, "--advertise-client-urls=" + etcdURL, "--listen-peer-urls=http://" + peer},
		{
			"kube-apiserver", "--etcd-servers=" + etcdURL, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port=" + port,
			"--endpoint-reconciler-type=none", "--cert-dir=.", "--token-auth-file=" + write(t, dir+"/tokens", "token,admin,1,system:masters"),
			"--service-account-issuer=test", "--service-account-key-file=" + key, "--service-account-signing-key-file=" + key,
		},
	} {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir, cmd.Stderr = dir, t.Output()
		must(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() })
	}
	kubeconfig = write(t, dir+"/kubeconfig", fmt.Sprintf(`
clusters: [{name: test, cluster: {server: "https://%s", certificate-authority: %q}}]
users: [{name: test, user: {token: token}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: chat}}]
current-context: test`, api, dir+"/apiserver.crt"))
	kubectl = func(stdin string, args ...string) error {
		cmd := exec.CommandContext(t.Context(), "kubectl", append(args, "--kubeconfig="+kubeconfig, "--warnings-as-errors")...)
		cmd.Stdin, cmd.Env = strings.NewReader(stdin), []string{"HOME=" + dir}
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	testenv.EventuallySucceeds(t, waitLimit, func() error { return kubectl("", "get", "--raw", "/readyz") })
	return kubectl, kubeconfig
}

func TestChartPassesAPIServerValidation(t *testing.T) {
	testenv.Long(t)
	needChart(t)
	for _, program := range []string{"etcd", "kube-apiserver", "kubectl", "openssl"} {
		need(t, program)
	}
	t.Parallel()
	kubectl, kubeconfig := startAPIServer(t)
	must(t, kubectl("", "create", "namespace", "chat"))
	must(t, kubectl("", "label", "namespace", "chat", "pod-security.kubernetes.io/warn=restricted"))
	var manifests string
	// Apply the manifests one after the other, so that changing an immutable field also fails the
	// test.
	for _, values := range []string{
		"insecure=true",
		"tls.secretName=s,replicas=5,antiAffinity.required=false,zoneSpread=required,image.tag=2,podAnnotations.a=b,extraEnv[0].name=A,tolerations[0].key=a",
		podExtras,
	} {
		manifests = output(t, helmTemplate(values, "--skip-tests"))
		must(t, kubectl(manifests, "apply", "--validate=strict", "--filename=-"))
	}
	pool := output(t, helmTemplate("tls.secretName=s,pool.enabled=true,pool.autoscaling.enabled=true", "--skip-tests"))
	must(t, kubectl(pool, "apply", "--validate=strict", "--dry-run=server", "--filename=-"))
	must(t, kubectl("", "create", "serviceaccount", "default"))
	if kubectl(strings.ReplaceAll(manifests, "readinessProbe", "readyProbe"), "apply", "--validate=strict", "--filename=-") == nil {
		t.Error("the API server accepts an unknown field")
	}
	t.Run("upgrade keeps the quorum", func(t *testing.T) { checkUpgrades(t, kubeconfig) })
}

func TestChartSpreadsPodsOverZonesWithoutRequiringAny(t *testing.T) {
	need(t, "helm")
	for values, want := range map[string]string{"": "ScheduleAnyway", ",zoneSpread=required": "DoNotSchedule", ",zoneSpread=none": ""} {
		_, constraint, _ := strings.Cut(output(t, helmTemplate("insecure=true"+values)), "topology.kubernetes.io/zone\n          maxSkew: 1\n          whenUnsatisfiable: ")
		if got, _, _ := strings.Cut(constraint, "\n"); got != want {
			t.Errorf("with %q: got %q, want %q", values, got, want)
		}
		if strings.Contains(constraint, "minDomains: 3") != (want == "DoNotSchedule") {
			t.Errorf("with %q: want three zones exactly if they are required", values)
		}
	}
}

// renderedPool returns the objects of a release with separate tiers, by "KIND NAME".
func renderedPool(t *testing.T, values string) map[string]string {
	objects := map[string]string{}
	for object := range strings.SplitSeq(output(t, helmTemplate("pool.enabled=true,"+values, "--namespace=chat")), "\n---\n") {
		if m := regexp.MustCompile(`(?m)^kind: (\w+)\nmetadata:\n  name: "?([\w-]+)`).FindStringSubmatch(object); m != nil {
			objects[m[1]+" "+m[2]] = object
		}
	}
	return objects
}

func TestChartRunsSeparateTiers(t *testing.T) {
	testenv.Slow(t)
	needChart(t)
	fixed := renderedPool(t, "tls.secretName=s,backupSecretName=bucket,config.cluster=prod,config.lease_ttl=3s,pool.config.max_n=5")
	scaled := renderedPool(t, "insecure=true,pool.autoscaling.enabled=true,service.allSets=true")
	const withFile = "--config, $(SEQ_CONFIG)" // Only seqsvr reads that variable by itself.
	const member, ofCluster = "app.kubernetes.io/name: seqsvr-pool", `"seqsvr/first-release":"seq"`
	for _, c := range []struct {
		object     string
		has, lacks []string
	}{
		{fixed["StatefulSet seq"], []string{"command: [storesvr]", withFile, "volumeClaimTemplates", "bucket"}, []string{"arena", ofCluster}},
		{fixed["Deployment seq-pool"], []string{"replicas: 2", "command: [allocsvr]", withFile, "key: pool.key", ofCluster}, []string{"/var/lib", "bucket", "requiredDuring"}},
		{fixed["ConfigMap seq"], []string{"lease_ttl", "cluster: prod"}, []string{"max_n"}},
		{fixed["ConfigMap seq-pool"], []string{"max_n", "cluster: prod", "pool: seq.chat.svc", "pool_domain: chat.pod"}, []string{"lease_ttl"}},
		{fixed["ConfigMap seq-recover"], []string{"command: [storesvr]", withFile}, nil},
		{fixed["Service seq"], []string{member}, nil},
		{fixed["PodDisruptionBudget seq"], []string{"maxUnavailable: 1"}, []string{member}},
		{fixed["PodDisruptionBudget seq-pool"], []string{member}, nil},
		{fixed["HorizontalPodAutoscaler seq-pool"], nil, []string{"kind"}},
		{scaled["HorizontalPodAutoscaler seq-pool"], []string{"minReplicas: 2"}, nil},
		{scaled["Deployment seq-pool"], []string{"kind"}, []string{"replicas"}},
		{scaled["ConfigMap seq-pool"], []string{"insecure: true"}, []string{"pool_domain"}},
	} {
		for _, text := range slices.Concat(c.has, c.lacks) {
			if want := slices.Contains(c.has, text); strings.Contains(c.object, text) != want {
				t.Errorf("%q must be present: %v, in:\n%s", text, want, c.object)
			}
		}
	}
}

func TestSeparateTiersAcceptTheChartsSettings(t *testing.T) {
	testenv.Slow(t)
	needChart(t)
	objects := renderedPool(t, "tls.secretName=s,replicas=4,backupURL=s3://backups/chat,spaces={uid:uid}")
	for file, settings := range map[string]interface {
		Declare(*pflag.FlagSet)
		Check(*config.Keys) error
	}{"seq-0.yaml": &config.StoreSvr{}, "seq-3.yaml": &config.StoreSvr{}, "allocsvr.yaml": &config.AllocSvr{}} {
		text := regexp.MustCompile(file + `: \|\n((    .*\n?)+)`).FindStringSubmatch(objects["ConfigMap seq"] + "\n" + objects["ConfigMap seq-pool"])[1]
		keys := config.NewKeys(pflag.NewFlagSet("", pflag.ContinueOnError), settings.Declare)
		must(t, keys.Load(write(t, filepath.Join(t.TempDir(), file), text), func(string) (string, bool) { return "", false }))
		must(t, settings.Check(keys))
	}
}
