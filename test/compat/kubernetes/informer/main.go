// Runs client-go's informers, as a controller does, and prints the keys in their caches after each event.
//
// Usage: informer KUBECONFIG GROUP/VERSION/RESOURCE...
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
)

func newInformer(client dynamic.Interface, name string) cache.SharedInformer {
	parts := strings.Split(name, "/")
	resource := client.Resource(schema.GroupVersionResource{Group: parts[0], Version: parts[1], Resource: parts[2]})
	source := &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
			return resource.List(ctx, options)
		},
		WatchFuncWithContext: resource.Watch,
	}
	return cache.NewSharedInformer(source, &unstructured.Unstructured{}, 0)
}

func main() {
	config, err := clientcmd.BuildConfigFromFlags("", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	var informers []cache.SharedInformer
	for _, name := range os.Args[2:] {
		informers = append(informers, newInformer(dynamic.NewForConfigOrDie(config), name))
	}

	var printing sync.Mutex
	printKeys := func(any) {
		printing.Lock()
		defer printing.Unlock()
		var keys []string
		for _, informer := range informers {
			keys = append(keys, informer.GetStore().ListKeys()...)
		}
		fmt.Println(strings.Join(keys, " "))
	}
	for _, informer := range informers {
		if _, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: printKeys, DeleteFunc: printKeys}); err != nil {
			log.Fatal(err)
		}
		go informer.Run(wait.NeverStop)
	}
	select {}
}
